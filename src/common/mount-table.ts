import { readFileSync } from 'node:fs'

/** A line of /proc/self/mountinfo. */
export interface MountEntry {
  readonly target: string
  readonly type: string
  readonly source: string
}

/** The mounts of this process's namespace. The table has octal escapes (proc(5)). */
export function mountTable(): MountEntry[] {
  const decode = (text = ''): string =>
    text.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)))
  const lines = readFileSync('/proc/self/mountinfo', 'utf8').split('\n').filter(Boolean)
  return lines.map((line) => {
    const fields = line.split(' ')
    const [type = '', source] = fields.slice(fields.indexOf('-', 6) + 1)
    return { target: decode(fields[4]), type, source: decode(source) }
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
