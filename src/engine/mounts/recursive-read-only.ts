import { execFile } from 'node:child_process'
import { stat } from 'node:fs/promises'
import { release } from 'node:os'
import { posix } from 'node:path'
import { promisify } from 'node:util'
import { invalid } from '../../common/index.js'
import { atLeast } from '../../common/version-order.js'
import { type RecursiveReadOnly, recursiveReadOnlyOf } from '../container/mount-spec.js'
import type { ContainerRecord, MountRecord } from '../container/record.js'

const FEATURES_TIMEOUT_MS = 10_000

/** The setting of a mount. Records of older versions have it only in their host configuration. */
export const recursiveReadOnly = ({ hostConfig }: ContainerRecord, mount: MountRecord): RecursiveReadOnly =>
  mount.recursiveReadOnly ??
  recursiveReadOnlyOf(hostConfig.Mounts?.find((m) => posix.resolve('/', m.Target) === mount.destination))

/**
 * Whether the mount gets the option "rro". `runtime`: the program of an external OCI runtime; null for the built-in one,
 * which has the option on every kernel. @throws invalid `noRecursiveReadOnly`
 */
export async function isRecursivelyReadOnly(
  record: ContainerRecord,
  mount: MountRecord,
  runtime: string | null,
): Promise<boolean> {
  if (mount.rw || !mount.recursive || mount.type === 'tmpfs') return false
  const wanted = recursiveReadOnly(record, mount)
  if (wanted === 'disabled') return false
  if (runtime === null || (hasMountSetattr() && (await mountOptionsOf(runtime)).includes('rro'))) return true
  if (wanted === 'ifPossible') return false
  throw invalid(
    'noRecursiveReadOnly',
    `cannot make ${mount.destination} recursively read-only: runtime ${record.hostConfig.Runtime} needs Linux 5.12 and the mount option "rro"; use the default runtime`,
  )
}

const hasMountSetattr = (): boolean => atLeast(release(), '5.12')

const known = new Map<string, { readonly mtimeMs: number; readonly options: readonly string[] }>()

/** The mount options that a runtime lists in its `features` document. It passes others to the file system, unchecked. */
async function mountOptionsOf(runtime: string): Promise<readonly string[]> {
  const { mtimeMs } = await stat(runtime)
  const cached = known.get(runtime)
  if (cached?.mtimeMs === mtimeMs) return cached.options
  try {
    const { stdout } = await promisify(execFile)(runtime, ['features'], { timeout: FEATURES_TIMEOUT_MS })
    const { mountOptions: options = [] } = JSON.parse(stdout) as { mountOptions?: string[] }
    known.set(runtime, { mtimeMs, options })
    return options
  } catch {
    return [] // older runtimes have no such command
  }
}
