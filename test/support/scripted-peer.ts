// The other side of a connection, for tests that write and compare its bytes themselves.
import { Duplex } from 'node:stream'

export class ScriptedPeer {
  readonly writes: Buffer[] = []
  /** The end that the code under test uses. */
  readonly connection: Duplex = new Duplex({
    read() {},
    write: (chunk: Buffer, _encoding, done) => {
      this.writes.push(chunk)
      done()
    },
  })

  send(...parts: readonly (Buffer | string)[]): void {
    for (const part of parts) this.connection.push(part)
  }

  close(): void {
    this.connection.push(null)
  }

  /** Returns what was written since the last call. */
  take(): Buffer {
    return Buffer.concat(this.writes.splice(0))
  }
}

/** Returns the prefix, the payload's length in four bytes, and the payload. */
export function withLength(prefix: readonly number[], payload: Uint8Array | string = ''): Buffer {
  const length = Buffer.alloc(4)
  length.writeUInt32BE(Buffer.from(payload).length)
  return Buffer.concat([Buffer.from(prefix), length, Buffer.from(payload)])
}

/** Returns a frame of the present format. */
export const frame = (type: number, payload: Uint8Array | string = ''): Buffer => withLength([type, 0, 0, 0], payload)
