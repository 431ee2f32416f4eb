import { sizedVolumeObstacle } from '../../common/rules/volume-size.js'
import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'
import { mountOf } from './disk.js'

/** Only volumes with a size need btrfs, so a host without it is in order. */
export async function checkBtrfs(reader: HostReader, dataRoot = '/'): Promise<Finding[]> {
  const devices = reader.list('/dev')
  const obstacle = sizedVolumeObstacle({
    hasPrograms: (await reader.run('btrfs', '--version')) !== null,
    hasBtrfs: devices.includes('btrfs-control') || /\bbtrfs$/m.test(reader.text('/proc/filesystems') ?? ''),
    hasLoopDevices: devices.includes('loop-control'),
    readText: reader.text,
  })
  const { ok, warning } = findings('btrfs')
  if (obstacle) return [ok(`volumes cannot have a shoal.size, since ${obstacle}`)]
  const volumes = `${dataRoot}/volumes`
  if (mountOf(reader.text('/proc/self/mountinfo') ?? '', volumes).fileSystem === 'zfs')
    return [
      warning(
        `${volumes} is on ZFS, where a shoal.size is not reserved, so a full pool can damage such a volume; keep their sizes free, or use ext4 or XFS on a zvol`,
      ),
    ]
  return [ok('btrfs-progs is installed, and the kernel has btrfs and loop devices')]
}
