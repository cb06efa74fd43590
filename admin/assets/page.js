'use strict'
const id = x => document.getElementById(x)
const pause = id('pause')
const paused = () => pause.getAttribute('aria-pressed') === 'true'
const lost = () => id('fresh').classList.contains('lost')
const dialog = document.querySelector('dialog')

// The label says whether updates arrive. Every update sets it to "Live", with the server's time.
function label(words, className) {
  id('fresh').firstChild.data = words
  id('fresh').className = className
}

// Only an update ends a warning.
const showFrozen = () => lost() || label('Frozen, ', '')
function showLost(words = 'No connection since ', title = 'No connection') {
  label(words, 'lost')
  id('title').textContent = title + ' · pawl'
  guardDialog()
}

// explainLoss tells a refusal from a lost connection. A stream does not report its status, so this repeats its request.
async function explainLoss() {
  const url = new URL(document.documentElement.dataset.live, location.origin + location.pathname) // without a password
  const request = { headers: { Accept: 'text/event-stream' }, signal: AbortSignal.timeout(longestSilence) }
  const response = await fetch(url, request).catch(() => null)
  const hasReason = response?.ok === false && response.headers.get('Content-Type')?.startsWith('text/plain')
  const reason = hasReason ? (await response.text().catch(() => '')).trim().slice(0, 300) : ''
  if (!hasReason) response?.body?.cancel()
  if (!lost()) return

  const advice = response?.status === 404 ? ' The link “pawl” leads to all backends.' : ''
  if ([401, 403].includes(response?.status)) showLost('Your login is no longer valid. Reload to log in. Last update: ', 'Login not valid')
  else if (reason) showLost(`The server responds: ${reason.replace(/\.?$/, '.')}${advice} Last update: `, 'No updates')
  else showLost()
}

// A dialog cannot be confirmed while the page has no current state.
function guardDialog() {
  if (!id('unknown')) return
  const unknown = lost() || id('answer').classList.contains('stale')
  id('unknown').hidden = !unknown
  dialog.querySelector('.break').disabled = unknown
}

// Times are counted here, by the server's clock, so that a row is sent again only when something else in it has changed.
let ahead = 0
const setClock = () => { ahead = id('fresh').querySelector('time').dataset.now - Date.now() }
const span = s => s < 120 ? [Math.floor(s), 's'] : s < 7200 ? [s / 60, 'min'] : s < 172800 ? [s / 3600, 'h'] : [s / 86400, 'd']
function tick() {
  const now = Date.now() + ahead
  for (const t of document.querySelectorAll('time[data-since], time[data-until]')) {
    if (t.firstChild && t.closest('.stale')) continue // A replica of an earlier release sends these as running times.
    const ms = t.dataset.since ? now - t.dataset.since : t.dataset.until - now
    const [n, unit] = span(Math.max(0, ms / 1000)), text = Math.round(n) + ' '
    if (t.firstChild?.data === text && t.lastChild.textContent === unit) continue
    const i = document.createElement('i')
    i.textContent = unit
    t.replaceChildren(text, i)
  }
  for (const p of document.querySelectorAll('progress[data-until]'))
    p.value = Math.max(0, (p.dataset.until - now) / 1000)
}

// parse returns the elements of a message.
function parse(message) {
  const template = document.createElement('template')
  template.innerHTML = message
  return [...template.content.children]
}

// identity is the same for two versions of a node. A link is known by its target, and a row by its id or first cell.
const identity = node => node.nodeName + ' ' + (node.id || node.getAttribute?.('href') || node.cells?.[0].textContent)

// patch makes node equal to next. It keeps the nodes that both have, and with them the text that the user has selected.
function patch(node, next) {
  if (node.isEqualNode(next)) return
  if (node.nodeType === Node.TEXT_NODE) {
    node.data = next.data
    return
  }
  for (const name of node.getAttributeNames()) if (!next.hasAttribute(name)) node.removeAttribute(name)
  for (const { name, value } of next.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value)

  const unused = [...node.childNodes]
  const children = [...next.childNodes].map(child => {
    const wanted = identity(child), at = unused.findIndex(old => identity(old) === wanted)
    if (at < 0) return child
    const [kept] = unused.splice(at, 1)
    patch(kept, child)
    return kept
  })
  for (const old of unused) old.remove()
  children.forEach((child, at) => {
    if (node.childNodes[at] !== child) node.insertBefore(child, node.childNodes[at] ?? null)
  })
}

// apply shows a message. It is HTML, and each element in it is the new version of the one with its id.
function apply(message) {
  const focused = document.activeElement, area = focused.closest('.locks, #jobs, #answer, #names, #queue')
  const shownOutcome = document.querySelector('#outcome:not([hidden])')
  for (const next of parse(message)) if (id(next.id)) patch(id(next.id), next)
  if (shownOutcome?.hidden) shownOutcome.remove() // It was undone, and must not return when somebody repeats the action.
  if (area && document.activeElement !== focused) { // A link loses the focus when it moves.
    const links = [...area.querySelectorAll('a')]
    links.find(link => link.href === focused.href)?.focus({ preventScroll: true })
  }
  setClock()
  tick()
  guardDialog()
}

// A click is lost if its link moves between the press and the release, so messages wait meanwhile. The wait is limited,
// because a browser does not report every release. On a touch screen, the click comes a moment after the release.
const longestPress = 5000, clickDelay = 300
let pressedUntil = 0
document.onpointerdown = () => { pressedUntil = performance.now() + longestPress }
document.onpointerup = document.onpointercancel = () => { pressedUntil = performance.now() + clickDelay }

// A stream begins with all elements, so it may be closed at any time: while the page is frozen, and while nobody sees
// it, since a browser has few connections to one server. It has a message every second.
const longestSilence = 10000, pollDelay = 2000, retryDelay = 3000
let stream, timer
function schedule(action, delay) {
  clearTimeout(timer)
  timer = setTimeout(action, delay)
}
function connect() {
  stream?.close()
  clearTimeout(timer)
  if (paused() || document.hidden) return showFrozen()

  // A connection that stalls reports no error.
  const expectMessage = () => schedule(() => { showLost(); connect() }, longestSilence)
  const waiting = []
  let delivered = false
  expectMessage()
  stream = new EventSource(document.documentElement.dataset.live)
  stream.onmessage = e => {
    delivered = true
    waiting.push(e.data)
    expectMessage()
    if (performance.now() >= pressedUntil) waiting.splice(0).forEach(apply)
  }
  // Behind a middleware that cannot flush, every stream ends after its first update. The page then polls.
  stream.onerror = () => {
    stream.close()
    if (!delivered) {
      if (!lost()) showLost()
      explainLoss()
    }
    schedule(connect, delivered ? pollDelay : retryDelay)
  }
}
setClock()
pause.hidden = false
pause.onclick = () => {
  pause.setAttribute('aria-pressed', !paused())
  connect()
}
document.onvisibilitychange = connect
setInterval(() => paused() || lost() || tick(), 1000)
connect()

// The outcome of an action must not be shown again after a reload, or to somebody who is sent the address.
if (id('outcome')) history.replaceState(null, '', location.search.replace(/&outcome=.*/, ''))

// A page that the browser has kept for Back is old.
onpageshow = e => { if (e.persisted) location.reload() }

// The link to the list leads back to the search and the page with which this tab has left it.
try {
  const key = new URL('.', location).pathname
  if (id('names')) sessionStorage[key] = location.search
  const list = new URLSearchParams(sessionStorage[key])
  document.onclick = e => {
    const up = e.target.closest('[rel=up]')
    if (up) up.search = new URLSearchParams(new Map([...list, ...new URLSearchParams(up.search)]))
  }
} catch { } // The browser allows no storage.

if (dialog) {
  dialog.close()
  dialog.showModal()
  dialog.oncancel = e => { e.preventDefault(); location = dialog.querySelector('a.button').href }
  guardDialog()

  // A dialog that refuses a form is the response to a POST. This keeps Back and a reload from sending that again.
  // The address is relative, since location.href lacks a login that the page's own has.
  history.replaceState(null, '', location.search)

  // The limit of a stored reason is in bytes, and maxlength counts characters.
  const reason = dialog.querySelector('[data-max-bytes]')
  if (reason) reason.oninput = () => {
    const bytes = new TextEncoder().encode(reason.value.trim()).length, most = reason.dataset.maxBytes
    reason.setCustomValidity(bytes > most ? `Shorten the reason: it has ${bytes} bytes, and may have ${most}.` : '')
    if (bytes > most) reason.reportValidity()
  }

  // After a double click, the browser would show the outcome of the second request, which has done nothing.
  const repeatDelay = 5000
  let nextSubmit = 0
  dialog.onsubmit = e => {
    if (performance.now() < nextSubmit) e.preventDefault()
    else nextSubmit = performance.now() + repeatDelay
  }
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
