import { createReadStream } from 'node:fs'
import { fileText } from '../../common/file-text.js'
import { isFarInFuture, isMilliseconds, parseUserTimeMs } from '../../common/user-time.js'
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

export const AT_HELP = 'use the latest backup up to this time (2026-01-02T03:04:05, or 1d for a day ago)'

/** The value of --at for the API. A time without a zone is local time, as in `backup ls`. */
export async function parseAt(
  text: string | undefined,
  nowMs: number = Date.now(),
  warn: (line: string) => unknown = (line) => process.stderr.write(line),
): Promise<string | undefined> {
  if (text === undefined) return undefined
  const bad = (remedy: string): Exit => new Exit(1, `invalid value "${text}" for --at: ${remedy}`)
  const forms = 'a time such as 2026-01-02T03:04:05 or "2026-01-02 03:04 UTC", or a duration such as 24h or 7d'
  const ms = parseUserTimeMs(text, nowMs)
  if (ms === null) throw bad(`there is no such time; give ${forms}`)
  if (isMilliseconds(text)) throw bad('give seconds since 1970, not milliseconds')
  if (isFarInFuture(ms, nowMs)) warn(`WARNING: --at ${text} is in the future, so the latest backup is used\n`)
  return (Math.max(0, ms) / 1000).toFixed(3)
}
