import { createHash } from 'node:crypto'
import fs from 'node:fs'
import { join } from 'node:path'

// test-inputs.mjs replaces the module's functions later.
const { readdirSync, readFileSync, statSync } = fs

export const hashOf = (...parts) => createHash('sha256').update(JSON.stringify(parts)).digest('hex').slice(0, 32)

/** Of a file's content, or of a directory's names. A path that ends in `/**` stands for all files below it. */
export function hashOfPath(pattern) {
  const path = pattern.replace(/\/\*\*$/, '')
  try {
    if (statSync(path).isFile()) return createHash('sha256').update(readFileSync(path)).digest('hex').slice(0, 32)
    const names = readdirSync(path).sort()
    return hashOf(names, path === pattern ? [] : names.map((name) => hashOfPath(join(path, name, '**'))))
  } catch (error) {
    return error.code
  }
}
