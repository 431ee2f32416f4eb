import { createHash } from 'node:crypto'
import type { Contents } from './observations.js'

export const md5 = (content: string | Buffer): string => createHash('md5').update(content).digest('hex')

/** The content of a row or file follows from its ID. */
export const payload = (id: number): string => md5(String(id)).repeat(1 + (id % 32))

/** Reads lines of an ID and the MD5 of its content. */
export function parseContents(lines: readonly string[]): Contents {
  const entries = lines.filter((line) => line !== '').map((line) => line.split(' '))
  return {
    ids: entries.map(([id]) => Number(id)),
    damaged: entries.filter(([id, sum]) => sum !== md5(payload(Number(id)))).map(([id]) => Number(id)),
  }
}
