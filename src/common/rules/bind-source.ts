/** Docker's error for a bind mount without its source. A task's status has no code for it, only this text. */
export const BIND_SOURCE_MISSING = 'bind source path does not exist'
