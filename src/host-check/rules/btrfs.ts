import { sizedVolumeObstacle } from '../../common/volume-size.js'
import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

/** Only volumes with a size need btrfs, so a host without it is in order. */
export async function checkBtrfs(reader: HostReader): Promise<Finding[]> {
  const devices = reader.list('/dev')
  const obstacle = sizedVolumeObstacle({
    hasPrograms: (await reader.run('btrfs', '--version')) !== null,
    hasBtrfs: devices.includes('btrfs-control') || /\bbtrfs$/m.test(reader.text('/proc/filesystems') ?? ''),
    hasLoopDevices: devices.includes('loop-control'),
  })
  const { ok } = findings('btrfs')
  return [
    ok(
      obstacle
        ? `volumes cannot have a shoal.size, since ${obstacle}`
        : 'btrfs-progs is installed, and the kernel has btrfs and loop devices',
    ),
  ]
}
