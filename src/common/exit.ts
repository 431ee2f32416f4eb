/** Ends the program with this status. The message is printed as it is. */
export class Exit extends Error {
  override readonly name = 'Exit'
  constructor(
    readonly status: number,
    message = '',
  ) {
    super(message)
  }
}
