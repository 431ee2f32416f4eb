// Translates positions in compiled files and bundles to those in their sources.
import { existsSync, readFileSync } from 'node:fs'
import { SourceMap } from 'node:module'
import { fileURLToPath, pathToFileURL } from 'node:url'

const POSITION = /(file:\/\/\/|\/)[^\s():]+\.js:(\d+):(\d+)/g
/** The source maps by the URL of their file; null for a file without one. */
const maps = new Map()

function sourceMapOf(url) {
  const path = `${fileURLToPath(url)}.map`
  if (!maps.has(url)) maps.set(url, existsSync(path) ? new SourceMap(JSON.parse(readFileSync(path, 'utf8'))) : null)
  return maps.get(url)
}

/** Returns a text with stack traces, with the source's position in place of each one that has a source map. */
export function withSourcePositions(text) {
  return text.replace(POSITION, (position, start, line, column) => {
    const file = position.slice(0, position.indexOf(`:${line}:`))
    const url = start === '/' ? pathToFileURL(file).href : file
    const entry = sourceMapOf(url)?.findEntry(line - 1, column - 1)
    if (!entry?.originalSource) return position
    const source = decodeURIComponent(new URL(entry.originalSource, url).pathname)
    return `${source}:${entry.originalLine + 1}:${entry.originalColumn + 1}`
  })
}
