import { readFileSync } from 'node:fs'

/** A line of /proc/self/mountinfo. */
export interface MountEntry {
  readonly target: string
  readonly type: string
  readonly source: string
  /** MAJOR:MINOR of the file system. */
  readonly device: string
  /** The directory of the file system that is mounted. */
  readonly root: string
  readonly isWritable: boolean
  /** Those of the mount, and not of its file system. */
  readonly options: readonly string[]
}

/** The mounts of a process's namespace. The table has octal escapes (proc(5)). */
export function mountTable(pid = 'self'): MountEntry[] {
  const decode = (text = ''): string =>
    text.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)))
  const lines = readFileSync(`/proc/${pid}/mountinfo`, 'utf8').split('\n').filter(Boolean)
  return lines.map((line) => {
    const fields = line.split(' ')
    const [type = '', source] = fields.slice(fields.indexOf('-', 6) + 1)
    return {
      target: decode(fields[4]),
      type,
      source: decode(source),
      device: fields[2]!,
      root: decode(fields[3]),
      isWritable: fields[5]!.startsWith('rw'),
      options: fields[5]!.split(','),
    }
  })
}

/** Whether it has the type and the device of a sized volume. */
export const isVolumeMount = ({ type, source }: MountEntry): boolean =>
  type === 'btrfs' && source.startsWith('/dev/loop')

/** The loop devices of the sized volumes among these mount points, for `shoal-layer loop-remove`. */
export const volumeLoopDevices = (targets: readonly string[]): string[] => [
  ...new Set(
    mountTable()
      .filter((mount) => isVolumeMount(mount) && targets.includes(mount.target))
      .map(({ source }) => source),
  ),
]
