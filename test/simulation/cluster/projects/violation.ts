/** A check that has failed. */
export class Violation extends Error {
  /** @param stackName the stack that it is about, if any */
  constructor(
    readonly check: string,
    message: string,
    readonly stackName = '',
  ) {
    super(message)
  }
}
