import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'

const FILE = 'when-stopped'

/**
 * What happens to containers at the present stop, whatever `live-restore` says. A package writes `keep` into this file
 * of the exec root before it restarts the daemon as another version, and `end` before it is removed. The host's
 * shutdown ends them in any case.
 */
export function takeShutdownPolicy(execRoot: string, isHostShuttingDown = false): 'keep' | 'end' | null {
  if (isHostShuttingDown) return 'end'
  const file = join(execRoot, FILE)
  try {
    const policy = readFileSync(file, 'utf8').trim()
    rmSync(file)
    return policy === 'keep' || policy === 'end' ? policy : null
  } catch {
    return null // no policy file
  }
}
