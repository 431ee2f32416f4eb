/** Only the end of longer output is kept, in bytes. */
const KEPT_BYTES_MAX = 64 * 1024

/** Separates what a host's login scripts print, such as ~/.bashrc, from the output of the remote command. */
export class LoginOutputFilter {
  #skipped: Buffer = Buffer.alloc(0)
  #hasStarted = false

  /** @param start matches up to the first byte of the command's output */
  constructor(private readonly start: RegExp) {}

  /** Whether the command's own output has begun. */
  get hasStarted(): boolean {
    return this.#hasStarted
  }

  /** The text before the command's output. */
  get skipped(): string {
    return this.#skipped.toString()
  }

  /** Returns the part of the next chunk that is the command's output. */
  filter(chunk: Buffer): Buffer {
    if (this.#hasStarted) return chunk
    const bytes = Buffer.concat([this.#skipped, chunk])
    const match = this.start.exec(bytes.toString('latin1'))
    this.#hasStarted = match !== null
    this.#skipped = bytes.subarray(0, match?.index).subarray(-KEPT_BYTES_MAX)
    return bytes.subarray(match ? match.index + match[0].length : bytes.length)
  }
}
