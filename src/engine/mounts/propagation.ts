import { readFile, realpath } from 'node:fs/promises'
import { invalid } from '../../common/index.js'
import type { RequestedMount } from '../container/mount-spec.js'
import type { MountRecord } from '../container/record.js'

interface HostMount {
  readonly point: string
  /** Whether the mount passes mounts on to others, and whether it receives them from others (mount_namespaces(7)). */
  readonly isShared: boolean
  readonly isSlave: boolean
}

/** Reads /proc/self/mountinfo, where a blank in a path is written as \040 (proc(5)). */
export function parseMounts(mountinfo: string): HostMount[] {
  return mountinfo
    .split('\n')
    .filter(Boolean)
    .map((line) => {
      const fields = line.split(' ')
      const optional = fields.slice(6, fields.indexOf('-'))
      return {
        point: fields[4]!.replace(/\\([0-7]{3})/g, (_, octal: string) =>
          String.fromCharCode(Number.parseInt(octal, 8)),
        ),
        isShared: optional.some((o) => o.startsWith('shared:')),
        isSlave: optional.some((o) => o.startsWith('master:')),
      }
    })
}

const isAbove = (point: string, path: string): boolean =>
  point === '/' || path === point || path.startsWith(`${point}/`)

/** Whether the source is the data root, something in it, or a directory that contains it. */
const holdsDataRoot = (dataRoot: string, source: string): boolean =>
  isAbove(source, dataRoot) || isAbove(dataRoot, source)

/**
 * The default propagation of a bind mount. Unmounts below the data root must propagate to containers that mount it, or
 * they would keep the mounts busy. @throws invalid `holdsDataRoot`, with Docker's message
 */
export function bindPropagation(dataRoot: string, { source, propagation }: RequestedMount): string {
  if (!holdsDataRoot(dataRoot, source)) return propagation || 'rprivate'
  if (['', 'rslave', 'rshared'].includes(propagation)) return propagation || 'rslave'
  throw invalid(
    'holdsDataRoot',
    `invalid mount config: must use either propagation mode "rslave" or "rshared" when mount source is within the daemon root, daemon root: "${dataRoot}", bind mount source: "${source}", propagation: "${propagation}"`,
    { source },
  )
}

/** Uses the data root's default if possible, and rprivate if the host's mount does not propagate. */
export async function usablePropagation(dataRoot: string, mount: MountRecord): Promise<string> {
  try {
    await checkPropagation(mount)
    return mount.propagation
  } catch (caught) {
    if (mount.propagation === 'rslave' && holdsDataRoot(dataRoot, mount.source)) return 'rprivate'
    throw caught
  }
}

/** Checks that the host's mount supports the requested shared or slave propagation. @throws invalid `notShared` */
async function checkPropagation(mount: MountRecord): Promise<void> {
  const wantsShared = mount.propagation === 'shared' || mount.propagation === 'rshared'
  const wantsSlave = mount.propagation === 'slave' || mount.propagation === 'rslave'
  if (!wantsShared && !wantsSlave) return
  const path = await realpath(mount.source)
  const mounts = parseMounts(await readFile('/proc/self/mountinfo', 'utf8')).filter((m) => isAbove(m.point, path))
  // The mount with the longest path counts. Of several at one place, the last one covers the others.
  const own = mounts.reduce<HostMount | null>((a, b) => (a && a.point.length > b.point.length ? a : b), null)
  if (own?.isShared || (wantsSlave && own?.isSlave)) return
  throw invalid(
    'notShared',
    `path ${mount.source} is mounted on ${own?.point ?? '/'} but it is not a shared${wantsSlave ? ' or slave' : ''} mount`,
    { source: mount.source },
  )
}
