'use strict'
const id = x => document.getElementById(x)
const pause = id('pause')
const paused = () => pause.getAttribute('aria-pressed') === 'true'
const state = (word, lost) => { id('fresh').firstChild.data = word + ', '; id('fresh').classList.toggle('lost', lost) }

// Times are counted here, by the server's clock, so that a row is sent again only when something else in it has changed.
let ahead = 0
const span = s => s < 120 ? [s, 's'] : s < 7200 ? [s / 60, 'min'] : s < 172800 ? [s / 3600, 'h'] : [s / 86400, 'd']
function tick() {
  const now = Date.now() + ahead
  for (const t of document.querySelectorAll('time[data-since], time[data-until]')) {
    if (t.firstChild && t.closest('.stale')) continue // as it was when its backend last responded
    const ms = t.dataset.since ? now - t.dataset.since : t.dataset.until - now
    const [n, unit] = span(Math.max(0, ms / 1000)), text = Math.floor(n) + ' '
    if (t.firstChild?.data === text && t.lastChild.textContent === unit) continue
    const i = document.createElement('i')
    i.textContent = unit
    t.replaceChildren(text, i)
  }
  for (const p of document.querySelectorAll('progress[data-until]'))
    p.value = Math.max(0, (p.dataset.until - now) / 1000)
}

// A message is HTML, and each element in it takes the place of the one with its id. A stream begins with all of them,
// so it may be closed at any time: while the page is paused, and while nobody sees it, since a browser has few
// connections to one server.
let stream
function live() {
  stream?.close()
  if (paused() || document.hidden) return
  stream = new EventSource(document.documentElement.dataset.live)
  stream.onerror = () => {
    state('No connection since', true)
    if (stream.readyState === EventSource.CLOSED) setTimeout(live, 5000)
  }
  stream.onmessage = e => {
    const at = document.activeElement.closest('[id]')?.id, link = document.activeElement.getAttribute('href')
    const update = document.createElement('template')
    update.innerHTML = e.data
    for (const x of [...update.content.children]) id(x.id)?.replaceWith(x)
    if (document.activeElement === document.body && at) {
      const links = [...id(at)?.querySelectorAll('a') ?? []]
      links.find(a => a.getAttribute('href') === link)?.focus({ preventScroll: true })
    }
    ahead = id('fresh').querySelector('time').dataset.now - Date.now()
    tick()
  }
}
ahead = id('fresh').querySelector('time').dataset.now - Date.now()
pause.hidden = false
pause.onclick = () => {
  pause.setAttribute('aria-pressed', !paused())
  if (paused()) state('Frozen', false)
  live()
}
document.onvisibilitychange = live
setInterval(() => paused() || tick(), 1000)
live()

const dialog = document.querySelector('dialog')
if (dialog) {
  dialog.close()
  dialog.showModal()
  dialog.oncancel = e => { e.preventDefault(); location = dialog.querySelector('a.button').href }
}

document.onkeydown = e => {
  if (e.ctrlKey || e.metaKey || e.altKey || e.target.matches('input') || document.querySelector('dialog[open]')) return
  const links = [...document.querySelectorAll('.job a, .lock a')], at = links.indexOf(document.activeElement)
  const act = {
    j: () => links[at + 1]?.focus(),
    k: () => links[Math.max(0, at - 1)]?.focus(),
    f: () => pause.click(),
    p: () => pause.click(),
    '/': () => document.querySelector('[type=search]')?.focus(),
    Escape: () => document.querySelector('[rel=up]')?.click(),
  }[e.key]
  if (act) { e.preventDefault(); act() }
}
