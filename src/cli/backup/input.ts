import { createReadStream } from 'node:fs'
import { fileText } from '../../common/file-text.js'
import { Exit } from '../command.js'

const FILE_BYTES_MAX = 64 * 1024

/** Reads a key or credentials from a file, or from standard input for "-". They are never arguments. */
export async function readSecretFile(path: string, flag: string): Promise<string> {
  // The message below would show it.
  if (path.startsWith('SHLKEY-')) throw new Exit(1, `${flag} takes a file with the key, or "-" for standard input`)
  let bytes = Buffer.alloc(0)
  try {
    for await (const chunk of path === '-' ? process.stdin : createReadStream(path)) {
      bytes = Buffer.concat([bytes, chunk as Buffer])
      if (bytes.length > FILE_BYTES_MAX) throw new Error(`it is larger than ${FILE_BYTES_MAX} bytes`)
    }
  } catch (e) {
    throw new Exit(1, `failed to read ${flag} ${path}: ${(e as Error).message}`)
  }
  const text = fileText(bytes)
  if (text.trim() === '') throw new Exit(1, `${flag} ${path} is empty`)
  return text
}

export const AT_HELP = 'use the latest backup up to this time (2026-01-02T03:04:05, or 24h for a day ago)'

/** The value of --at for the API. A time without a zone is local time, as in `backup ls`. */
export async function parseAt(text: string | undefined): Promise<string | undefined> {
  if (text === undefined) return undefined
  const { timestamp } = await import('../container/session.js')
  try {
    const at = timestamp(text.trim().replace(' ', 'T'))
    if (at && !at.startsWith('NaN')) return at
  } catch {
    // Its message names other flags.
  }
  throw new Exit(
    1,
    `invalid value "${text}" for --at: give a time such as 2026-01-02T03:04:05, or a duration such as 24h`,
  )
}
