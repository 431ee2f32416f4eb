// The form of a backup target's key.

export const BACKUP_KEY_PREFIX = 'SHLKEY-1-'
/** Finds a key in a text. */
export const BACKUP_KEY = /SHLKEY-1-[0-9a-f]{64}/i
