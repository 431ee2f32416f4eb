// The daemon's program. It loads everything else, so that files that do not fit together give one clear line instead of
// Node's own error.
import { writeSync } from 'node:fs'
import '../common/node-version.cjs'

import('./main.js').catch(async (e: unknown) => {
  // The module that reports this may itself be missing.
  const { incomplete, isIncomplete } = await import('./installation.js').catch(() => {
    throw e
  })
  if (!isIncomplete(e)) throw e
  writeSync(2, `failed to start daemon: ${incomplete((e as Error).message).message}\n`)
  process.exit(1)
})
