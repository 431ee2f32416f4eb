/** The checks of docs/internals/copies-soak.md. */
export type Check = 'task-data' | 'readable' | 'restore-default' | 'recovery'

/** A failed check. It ends its sequence. */
export class Violation extends Error {
  constructor(
    readonly check: Check,
    message: string,
  ) {
    super(message)
  }
}
