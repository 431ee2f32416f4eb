import { hash } from 'node:crypto'

const SLUG_LENGTH_MAX = 40

/**
 * Makes a name such as `data-db-5f1c09aa` from a path. Existing volumes are found by it, so it must never change. The
 * hash separates `./data/db` from `./data-db`, and both from a declared volume.
 */
export function stableName(text: string): string {
  const words = text.toLowerCase().match(/[a-z0-9]+/g) ?? ['path']
  const slug = words.join('-').slice(-SLUG_LENGTH_MAX).replace(/^-/, '')
  return `${slug}-${hash('sha256', text).slice(0, 8)}`
}
