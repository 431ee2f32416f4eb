import { createReadStream } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { Upload } from '#proto/buildkit'
import { unlessAborted } from '../../common/index.js'
import type { BuildSession } from './sessions.js'

/** Tars that clients were given on their standard input. A client sends each only once, so it is kept below `dir`. */
export class Uploads {
  readonly #files = new Map<string, Promise<string>>()

  constructor(
    private readonly session: BuildSession,
    private readonly dir: string,
    private readonly signal: AbortSignal,
    /** The body of the request that brings the file. It serves every id, since there is only one. */
    private readonly body: Promise<Readable> | null,
  ) {}

  read(id: string): Readable {
    const file = this.#files.getOrInsertComputed(id, () => this.#fetch(id))
    return Readable.from(
      (async function* () {
        yield* createReadStream(await file)
      })(),
      { objectMode: false },
    )
  }

  async #fetch(id: string): Promise<string> {
    const path = join(this.dir, `upload-${this.#files.size}`)
    const file = await open(path, 'wx', 0o600)
    try {
      for await (const piece of this.body ? await unlessAborted(this.body, this.signal) : this.#pull(id))
        await file.write(piece)
    } finally {
      await file.close()
    }
    return path
  }

  async *#pull(id: string): AsyncGenerator<Uint8Array> {
    const call = this.session.connection.open(Upload.Pull, { urlpath: `/${id}` }, this.signal)
    for await (const messages of call) for (const { data } of messages) yield data
  }
}
