import { closeSync, fsyncSync, openSync, readdirSync, readSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'

const PAGE_BYTES = 8192
/** Neighbouring pages that are flushed together become one extent, so even and odd pages have separate flushes. */
const FLUSHES = 8

export const pagesOf = (paths) => paths.reduce((sum, path) => sum + Math.floor(statSync(path).size / PAGE_BYTES), 0)

/** Returns the share of the pages that so many random writes hit at least once. */
export const shareHit = (writes, pages) => 1 - Math.exp(-writes / pages)

/** Rewrites the pages that so many random writes would hit, in all large files below a directory. */
export function fragment(directory, writes) {
  const paths = readdirSync(directory, { recursive: true })
    .map((name) => join(directory, name))
    .filter((path) => pagesOf([path]) > 1000)
  return rewritePages(paths, shareHit(writes, pagesOf(paths)))
}

/** Rewrites a random share of the files' pages, each as an extent of its own. Their content stays the same. */
export async function rewritePages(paths, share, afterFlush = async () => {}) {
  const buffer = Buffer.alloc(PAGE_BYTES)
  for (const path of paths) {
    const pages = pagesOf([path])
    const fd = openSync(path, 'r+')
    try {
      const batches = Array.from({ length: FLUSHES }, () => [])
      for (let page = 0; page < pages; page++) {
        // This fills the page cache in order, which is faster than random reads.
        readSync(fd, buffer)
        if (Math.random() >= share) continue
        batches[2 * Math.floor((Math.random() * FLUSHES) / 2) + (page % 2)].push(page * PAGE_BYTES)
      }
      for (const batch of batches) {
        for (const offset of batch) writeSync(fd, buffer, 0, readSync(fd, buffer, 0, PAGE_BYTES, offset), offset)
        fsyncSync(fd)
        await afterFlush()
      }
    } finally {
      closeSync(fd)
    }
  }
}
