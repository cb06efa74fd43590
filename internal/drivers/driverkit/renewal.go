package driverkit

// RenewalsPerTTL is how often the client renews a hold within its TTL. Observers judge by it whether a holder is alive,
// also one of another release.
const RenewalsPerTTL = 3
