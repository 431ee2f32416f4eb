import { readdir, readFile } from 'node:fs/promises'
import { parseTime } from '../common/clock.js'
import { invalid } from '../common/errors.js'
import { parseJson } from '../common/exact-json.js'
import { fileText } from '../common/file-text.js'
import { type Bucket, openBolt } from './bolt.js'

const isMissing = (e: unknown): boolean => ['ENOENT', 'ENOTDIR'].includes((e as NodeJS.ErrnoException).code ?? '')

/** Reads a file; null if it does not exist. */
export const readIfExists = (path: string): Promise<Buffer | null> =>
  readFile(path).catch((e: unknown) => {
    if (isMissing(e)) return null
    throw e
  })

/** The names in a directory; empty if it does not exist. */
export const listIfExists = (path: string): Promise<string[]> =>
  readdir(path).catch((e: unknown) => {
    if (isMissing(e)) return []
    throw e
  })

/** Parses a JSON document from a program or a person. Editors may add a byte order mark or write UTF-16. */
export function parseJsonObject(data: Buffer, path: string): Record<string, unknown> {
  let found: unknown
  try {
    found = parseJson(fileText(data))
  } catch (e) {
    throw invalid('damagedRecord', `${path} is not valid JSON: ${(e as Error).message}`, { path })
  }
  if (typeof found !== 'object' || found === null || Array.isArray(found))
    throw invalid('damagedRecord', `${path} holds no JSON object`, { path })
  return found as Record<string, unknown>
}

/** Reads a JSON object; null if the file does not exist. @throws invalid `damagedRecord` */
export async function readJson(path: string): Promise<Record<string, unknown> | null> {
  const data = await readIfExists(path)
  return data && parseJsonObject(data, path)
}

/** Reads a bbolt database; null if the file does not exist. */
export async function readBolt(path: string): Promise<Bucket | null> {
  const data = await readIfExists(path)
  return data && openBolt(data, path)
}

/** A time as Go writes it, in milliseconds. Go's zero time and texts that are no time give 0. */
export function millisOf(text: unknown): number {
  const ms = parseTime(String(text))
  return ms > 0 ? ms : 0
}

/** An object with only its texts; null for null. */
export function stringMap(value: unknown): Record<string, string> | null {
  if (typeof value !== 'object' || value === null) return null
  return Object.fromEntries(Object.entries(value).filter((e): e is [string, string] => typeof e[1] === 'string'))
}
