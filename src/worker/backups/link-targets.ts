import { isUtf8 } from 'node:buffer'
import { opendir, readlink } from 'node:fs/promises'
import { printable } from '../../common/printable.js'
import type { Repository } from './repository.js'

// Before 0.16, restic replaces the bytes of a link's target that are not UTF-8 with U+FFFD, and `--verify` passes.

const REPLACEMENT = Buffer.from('\ufffd')
const SLASH = Buffer.from('/')

/** Warns of the symbolic links below `dir` that this node's restic does not save correctly. */
export async function checkLinksToSave(repository: Repository, dir: string, signal: AbortSignal): Promise<string[]> {
  if (await repository.hasVersion(0, 16)) return []
  const links = await findLinks(dir, (target) => !isUtf8(target), signal)
  if (links === null) return []
  return [`restic before 0.16 damages link targets that are not UTF-8 (${links}): install a newer restic on the node`]
}

/** Warns of the restored symbolic links below `dir` that seem damaged. */
export async function checkRestoredLinks(dir: string, signal: AbortSignal): Promise<string[]> {
  const links = await findLinks(dir, (target) => target.includes(REPLACEMENT), signal)
  if (links === null) return []
  return [`restic before 0.16 has damaged link targets that were not UTF-8 (${links}): create these links again`]
}

/** "a/b and 2 more"; null if no target matches. Files may vanish meanwhile. */
async function findLinks(
  dir: string,
  matches: (target: Buffer) => boolean,
  signal: AbortSignal,
): Promise<string | null> {
  const top = Buffer.from(dir)
  const pending = [top]
  let first = ''
  let count = 0
  for (let parent = pending.pop(); parent; parent = pending.pop()) {
    signal.throwIfAborted()
    const entries = await opendir(parent, { encoding: 'latin1', bufferSize: 256 }).catch(() => [])
    for await (const entry of entries) {
      if (!entry.isDirectory() && !entry.isSymbolicLink()) continue
      const path = Buffer.concat([parent, SLASH, Buffer.from(entry.name, 'latin1')])
      if (entry.isDirectory()) pending.push(path)
      else if (await readlink(path, 'buffer').then(matches, () => false)) {
        first ||= printable(path.subarray(top.length + 1).toString(), 200)
        count++
      }
    }
  }
  return count === 0 ? null : `${first}${count > 1 ? ` and ${count - 1} more` : ''}`
}
