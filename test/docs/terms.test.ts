// Keeps out of the pages the terms that docs/glossary.md has replaced.
import { readFileSync } from 'node:fs'
import test from 'ava'
import { allPages } from './pages.js'

/** Each replaced term, with what to write instead. */
const REPLACED: readonly (readonly [RegExp, string])[] = [
  [/\bstaging\s+cop(y|ies)\b/gi, 'sealed copy'],
  [/\bformer\s+cop(y|ies)\b/gi, 'retired copy'],
  [/\bscheduler\s+holds\b/gi, 'the scheduler keeps the tasks pending'],
  [/\b(at|until)\s+the\s+release\b/gi, 'when the stack opens'],
  [/\brequests\s+are\s+released\b/gi, 'the stack opens'],
]

test('the pages use the terms of the glossary', (t) => {
  const found = allPages().flatMap((page) => {
    const text = readFileSync(page, 'utf8')
    return REPLACED.flatMap(([pattern, term]) =>
      [...text.matchAll(pattern)].map(([words]) => `${page}: "${words}": write "${term}"`),
    )
  })
  t.deepEqual(found, [])
})
