// Says what takes the space of a node's disk, and what would free some. Pure.

import { type DiskConsumer, type DiskStatus, DiskConsumerKind as Kind } from '#proto'
import { printable } from '../../common/printable.js'
import {
  discarding,
  onHost,
  type Remedy,
  type RemedyStep,
  remedy,
  type SafeStep,
  step,
} from '../../common/rules/remedy.js'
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

/** Returns the ways to free space. Prunes come first, and what discards data comes last. */
export function spaceRemedy(host: string, disk: DiskStatus, hasQuorum: boolean): Remedy {
  if (disk.consumers.length === 0)
    return remedy(onHost(host, step`free space there: on ${host}, see shoal system df --verbose`))
  const all = consumersOf(disk)
    .sort((a, b) => b.reclaimableBytes - a.reclaimableBytes)
    .flatMap((c) => (hasQuorum ? optionsOf(c, disk) : optionsWithoutQuorum(c, disk)))
  const options = [...new Map(all.map((option) => [option.at(-1)!.text, option])).values()]
  const discards = (option: Option): boolean => option.some((s) => s.discards)
  const [first, ...others] = [
    ...options.filter((option) => !discards(option)),
    [{ text: 'enlarge the disk' }],
    ...options.filter(discards),
  ].flatMap((option: Option, i) =>
    option.map((s, j) => onHost(host, { ...s, text: (j > 0 ? '' : i > 0 ? 'or ' : `on ${host}, `) + s.text })),
  )
  return remedy(first as SafeStep, ...others)
}

/** The steps of one way to free space. */
type Option = readonly RemedyStep[]

/** Only the managers can remove services, volumes with a home and retired copies. */
function optionsWithoutQuorum(consumer: DiskConsumer, disk: DiskStatus): Option[] {
  const { kind, volume, container } = consumer
  if (kind === Kind.CONSUMER_SIZED_VOLUME || kind === Kind.CONSUMER_RETIRED_COPIES) return []
  if (kind !== Kind.CONSUMER_VOLUME) return optionsOf(consumer, disk)
  const text = `delete files in volume ${volume} (volumes/${volume}/_data in the data root)`
  return [container ? [step`run shoal stop ${container}`, { text: `then ${text}` }] : [{ text }]]
}

function optionsOf({ kind, volume, container, service, reclaimableBytes }: DiskConsumer, disk: DiskStatus): Option[] {
  const lead = `remove volume ${volume}`
  const removeVolume = [
    ...(container
      ? [service ? step`${lead}: shoal service rm ${service}` : step`${lead}: shoal rm --force ${container}`]
      : []),
    discarding('its data', step`${container ? 'then' : `${lead}:`} shoal volume rm ${volume}`),
  ]
  const prune = (noun: string): Option[] =>
    reclaimableBytes > 0 ? [[step`free ${humanSize(reclaimableBytes, 3)} with shoal ${noun} prune --all`]] : []
  // Its members have services of their own, and are removed one by one.
  if (isGroupName(volume))
    return kind === Kind.CONSUMER_VOLUME
      ? [[step`delete files in the members of ${volume}, which \`shoal volume ls --cluster\` lists`]]
      : []
  switch (kind) {
    case Kind.CONSUMER_VOLUME: {
      const text = `delete files in volume ${volume}`
      return [[service ? step`${text} (\`shoal service stop ${service}\` ends its writes)` : { text }], removeVolume]
    }
    case Kind.CONSUMER_SIZED_VOLUME:
      return [removeVolume]
    case Kind.CONSUMER_RETIRED_COPIES:
      return [
        [discarding('any writes that only they have', step`delete the retired copies: shoal volume prune --retired`)],
      ]
    case Kind.CONSUMER_LOG:
    case Kind.CONSUMER_CONTAINER:
      return [[discarding('its logs and files', step`remove the container: shoal rm --force ${container}`)]]
    case Kind.CONSUMER_IMAGES:
      return prune('image')
    case Kind.CONSUMER_BUILD_CACHE:
      return prune('builder')
    case Kind.CONSUMER_OTHER:
      return [[{ text: `delete other files on the file system of ${printable(disk.path, 200)}, which du -x finds` }]]
    default:
      return []
  }
}
