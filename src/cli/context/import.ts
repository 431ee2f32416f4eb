import { createReadStream } from 'node:fs'
import { Exit } from '../command.js'
import { ARCHIVE_BYTES_MAX, unpackContext } from './archive.js'
import { writeContext } from './store.js'

/** Stores the context of a file, or with "-" of standard input, under this name. */
export async function importContext(name: string, file: string): Promise<void> {
  try {
    const parts: Buffer[] = []
    let size = 0
    for await (const part of file === '-' ? process.stdin : createReadStream(file)) {
      size += part.length
      if (size > ARCHIVE_BYTES_MAX) throw new Error(`it is larger than ${ARCHIVE_BYTES_MAX / 2 ** 20} MiB`)
      parts.push(part)
    }
    const { meta, tls } = await unpackContext(Buffer.concat(parts))
    writeContext({ ...meta, Name: name }, tls)
  } catch (e) {
    throw new Exit(1, `failed to import a context from ${file === '-' ? 'stdin' : file}: ${(e as Error).message}`)
  }
}
