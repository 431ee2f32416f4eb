// Says what takes the space of a node's disk, and what would free some. Pure.
import { type DiskConsumer, type DiskStatus, DiskConsumerKind as Kind } from '#proto'
import { printable } from '../../common/printable.js'
import { isGroupName } from '../../common/rules/volume-group.js'
import { humanSize } from '../../common/size.js'

/** No node reports more. */
const CONSUMERS_MAX = 8

/** Names come from the node, and go into commands. */
const nameOf = (name: string): string => name.slice(0, 255).replace(/[^\w.-]/g, '_')

const consumersOf = (disk: DiskStatus): DiskConsumer[] =>
  disk.consumers
    .slice(0, CONSUMERS_MAX)
    .map((c) => ({ ...c, volume: nameOf(c.volume), container: nameOf(c.container), service: nameOf(c.service) }))

/** Such as "volume db of service web (4.1GB), images (900MB)"; empty if the node has not measured it. */
export const describeConsumers = (disk: DiskStatus): string =>
  consumersOf(disk)
    .map((c) => `${subjectOf(c)}${sizeOf(c)}`)
    .join(', ')

function sizeOf({ isIncomplete, inodes, bytes }: DiskConsumer): string {
  if (isIncomplete) return ' (not measured in time)'
  if (inodes > 0) return ` (${inodes} inodes)`
  return bytes > 0 ? ` (${humanSize(bytes, 3)})` : ''
}

function subjectOf({ kind, volume, container, service }: DiskConsumer): string {
  const owner = service ? `service ${service}` : `container ${container}`
  switch (kind) {
    case Kind.CONSUMER_VOLUME:
    case Kind.CONSUMER_SIZED_VOLUME:
      return container && !isGroupName(volume) ? `volume ${volume} of ${owner}` : `volume ${volume}`
    case Kind.CONSUMER_VOLUME_COPY:
      return `a standby or incoming copy of volume ${volume}`
    case Kind.CONSUMER_RETIRED_COPIES:
      return 'retired copies of volumes'
    case Kind.CONSUMER_LOG:
      return `logs of ${owner}`
    case Kind.CONSUMER_CONTAINER:
      return `a writable layer of ${owner}`
    case Kind.CONSUMER_IMAGES:
      return 'images'
    case Kind.CONSUMER_BUILD_CACHE:
      return 'the build cache'
    case Kind.CONSUMER_OTHER:
      return "files that are not Shoal's"
    default:
      return "Shoal's state and caches"
  }
}

/** Prunes come first, since they lose no current data. */
export function spaceRemedy(nodeName: string, disk: DiskStatus, hasQuorum: boolean): string {
  if (disk.consumers.length === 0) return `free space there: on ${nodeName}, see shoal system df --verbose`
  const remedies = consumersOf(disk)
    .sort((a, b) => b.reclaimableBytes - a.reclaimableBytes)
    .flatMap((c) => (hasQuorum ? remedyOf(c, disk) : remedyWithoutQuorum(c, disk)) ?? [])
  return `on ${nodeName}, ${[...new Set(remedies), 'enlarge the disk'].join('; or ')}`
}

/** Only the managers can remove services, volumes with a home and retired copies. */
function remedyWithoutQuorum(consumer: DiskConsumer, disk: DiskStatus): string | null {
  const { kind, volume, container } = consumer
  if (kind === Kind.CONSUMER_SIZED_VOLUME || kind === Kind.CONSUMER_RETIRED_COPIES) return null
  if (kind !== Kind.CONSUMER_VOLUME) return remedyOf(consumer, disk)
  const stop = container ? `run shoal stop ${container} and ` : ''
  return `${stop}delete files in volume ${volume} (volumes/${volume}/_data in the data root)`
}

function remedyOf(
  { kind, volume, container, service, reclaimableBytes }: DiskConsumer,
  disk: DiskStatus,
): string | null {
  const removeUser = service ? `shoal service rm ${service}` : `shoal rm --force ${container}`
  const removeVolume = `with its data: ${container ? `${removeUser}, then ` : ''}shoal volume rm ${volume}`
  const prune = (noun: string): string | null =>
    reclaimableBytes > 0 ? `free ${humanSize(reclaimableBytes, 3)} with shoal ${noun} prune --all` : null
  const stop = service ? ` (shoal service stop ${service} ends its writes)` : ''
  // Its members have services of their own, and are removed one by one.
  if (isGroupName(volume))
    return kind === Kind.CONSUMER_VOLUME
      ? `delete files in the members of ${volume}, which shoal volume ls --cluster lists`
      : null
  switch (kind) {
    case Kind.CONSUMER_VOLUME:
      return `delete files in volume ${volume}${stop}, or remove it ${removeVolume}`
    case Kind.CONSUMER_SIZED_VOLUME:
      return `remove volume ${volume} ${removeVolume}`
    case Kind.CONSUMER_RETIRED_COPIES:
      return 'delete the retired copies: shoal volume prune --retired'
    case Kind.CONSUMER_LOG:
    case Kind.CONSUMER_CONTAINER:
      return `remove the container with its logs and files: shoal rm --force ${container}`
    case Kind.CONSUMER_IMAGES:
      return prune('image')
    case Kind.CONSUMER_BUILD_CACHE:
      return prune('builder')
    case Kind.CONSUMER_OTHER:
      return `delete other files on the file system of ${printable(disk.path, 200)}, which du -x finds`
    default:
      return null
  }
}
