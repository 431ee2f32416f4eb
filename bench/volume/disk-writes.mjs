import { readdirSync, readFileSync } from 'node:fs'
import { basename } from 'node:path'
import { volumeLoopDevices } from '../../build/src/common/mount-table.js'

/** Returns the bytes that have been written to a mounted image, and the number of its btrfs commits. */
export function diskWritesOf(image) {
  const device = basename(volumeLoopDevices([image.top])[0])
  const sectors = readFileSync(`/sys/block/${device}/stat`, 'utf8').trim().split(/\s+/)[6]
  const uuid = readdirSync('/sys/fs/btrfs').find(
    (name) => name !== 'features' && readdirSync(`/sys/fs/btrfs/${name}/devices`).includes(device),
  )
  const [, commits] = /^commits (\d+)/m.exec(readFileSync(`/sys/fs/btrfs/${uuid}/commit_stats`, 'utf8'))
  return { bytes: 512 * Number(sectors), commits: Number(commits) }
}
