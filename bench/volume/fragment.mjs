import { closeSync, fsyncSync, openSync, readdirSync, readSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'

const PAGE_BYTES = 8192
/** Neighbouring pages that are flushed together become one extent. */
const FLUSHES = 16

/** Rewrites the pages that so many random writes would hit, in all files below a directory. Their content stays the same. */
export function fragment(directory, writes) {
  const files = readdirSync(directory, { recursive: true })
    .map((name) => join(directory, name))
    .map((path) => ({ path, pages: Math.floor(statSync(path).size / PAGE_BYTES) }))
    .filter(({ pages }) => pages > 1000)
  const share = 1 - Math.exp(-writes / files.reduce((sum, { pages }) => sum + pages, 0))
  const buffer = Buffer.alloc(PAGE_BYTES)
  for (const { path, pages } of files) {
    const fd = openSync(path, 'r+')
    const batches = Array.from({ length: FLUSHES }, () => [])
    for (let page = 0; page < pages; page++) {
      // This fills the page cache in order, which is faster than random reads.
      readSync(fd, buffer)
      if (Math.random() < share) batches[Math.floor(Math.random() * FLUSHES)].push(page * PAGE_BYTES)
    }
    for (const batch of batches) {
      for (const offset of batch) writeSync(fd, buffer, 0, readSync(fd, buffer, 0, PAGE_BYTES, offset), offset)
      fsyncSync(fd)
    }
    closeSync(fd)
  }
}
