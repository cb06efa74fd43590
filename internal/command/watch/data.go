package watch

// DataWarning precedes every offer to force-release a hold that its driver reports as foreign. A hold with a
// Refusal gets neither the offer nor the warning.
const DataWarning = "A force-release deletes this key, which may be an application's data instead of a lock."
