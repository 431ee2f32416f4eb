// Describes what `shoal protect` says about a project's protection. Pure.

import { isExcluded } from '../../common/rules/backup-exclusions.js'
import { parseRoute } from '../../common/rules/domain-route.js'
import type { Labels } from '../../common/rules/labels.js'
import { isLoopback } from '../../common/rules/open-ports.js'
import { pointRetentionMs, RESTORE_POINTS_LABEL } from '../../common/rules/restore-points.js'
import { storeSettings } from '../../common/rules/store-settings.js'
import { delayedWrites, portWrites } from '../../common/rules/unprotected-writes.js'
import { fenceObstacle } from '../../common/rules/volume-failover.js'
import { labelledSizeBytes } from '../../common/rules/volume-size.js'
import {
  FAILOVER_AFTER_LABEL,
  failoverAfterMs,
  failoverMaxLossMs,
  losslessLabel,
  MAX_INTERVAL_LABEL,
  MAX_LOSS_LABEL,
  STANDBY_LABEL,
  standbyIntervalMs,
  standbyMaxIntervalMs,
} from '../../common/rules/volume-standby.js'
import { binarySize } from '../../common/size.js'
import type { Project } from '../../compose/index.js'
import { type Classification, HOME_LABEL } from '../deploy/classify-mounts.js'
import { isProjectData } from '../deploy/data-group.js'
import { SHOAL_FILE } from '../deploy/load.js'
import { importRemedy } from '../deploy/mount-lines.js'
import { excludedSources } from '../deploy/path-settings.js'
import { BACKUP_LABEL } from '../deploy/protection.js'
import { KEEP_LABEL, TIME_ZONE_LABEL, VERIFY_LABEL } from './changes.js'

/** The labels of a project's data, and the routes of its services. */
export interface Protection {
  readonly labels: Labels
  readonly routes: ReadonlyMap<string, readonly string[]>
}

/** The lines that explain what a standby costs. Their facts are those of docs/manual/storage.md. */
export const STANDBY_COSTS: readonly string[] = [
  'A standby is a copy of the data on a second host, which takes over if the first fails. It costs:',
  '  - the last seconds of writes, in a failover, except those that were acknowledged through a domain;',
  '  - write speed: PostgreSQL keeps 20 to 35 % of its highest rate, or 250 to 450 transactions a second on two cores.',
  '    --standby-max-interval 1m raises that, but a failover under heavy writes can then lose over a minute;',
  '  - the whole size, reserved on both hosts. They need btrfs-progs, and 7946/udp between them.',
]

/** What a command has changed. */
interface Changes {
  /** The labels of the project's data. */
  readonly before: Labels
  readonly after: Labels
  readonly hasNewHold: boolean
  /** The services that have got a dump without a flag. */
  readonly dumps: readonly string[]
  readonly hasNewRehearsals: boolean
}

/** Returns the lines that say what the new settings cost, each with the flag that turns it off. */
export function costLines({ before, after, hasNewHold, dumps, hasNewRehearsals }: Changes): string[] {
  const isNew = (read: (labels: Labels) => unknown): boolean => Boolean(read(after)) && !read(before)
  const costs = [
    hasNewHold && 'the hold: clients get a slow response in a restart, instead of an error (off: --hold none)',
    ...dumps.map(
      (name) =>
        `the dump of ${name}: each backup reads all its databases, and stores them again (off: --dump ${name}=none)`,
    ),
    isNew((labels) => labels[VERIFY_LABEL]) &&
      'the verification: it downloads the latest backup, and needs its size as scratch space (off: --verify none)',
    isNew(labelledSizeBytes) &&
      'the size: it is reserved on the host, and a database keeps about 60 % of its write rate (off: --size none)',
    isNew(pointRetentionMs) && 'restore points: they keep changed data, within the size (off: --restore-points none)',
    hasNewRehearsals &&
      'rehearsals: the copy needs the size again, and requests then wait for the update (off: --no-rehearse)',
  ].flatMap((cost) => cost || [])
  return costs.length > 0 ? ['', 'The new settings cost:', ...costs.map((cost) => `  - ${cost}`)] : []
}

/** Returns the summary of a project's protection, with one line for each setting. `domainLines` follow the domains. */
export function summaryLines(
  { project, mounts }: Classification,
  { labels, routes }: Protection,
  domainLines: readonly string[],
): string[] {
  const domains = [...routes].flatMap(([service, entries]) =>
    entries.map(parseRoute).map(({ name, path, port }) => `${name}${path} -> ${service}, port ${port}`),
  )
  const data = mounts
    .filter(({ kind, mount }) => kind === 'volume' && isProjectData(project.volumes[mount.source!] ?? {}))
    .map(({ service, shownSource, mount }) =>
      /^(VOLUME|anonymous)$/.test(shownSource) ? `${service}:${mount.target}` : shownSource,
    )
  const sizeBytes = labelledSizeBytes(labels)
  const wait = failoverAfterMs(labels) ? ` after ${labels[FAILOVER_AFTER_LABEL]}` : ''
  const failover = failoverMaxLossMs(labels)
    ? `takes over by itself${wait} if at most ${labels[MAX_LOSS_LABEL]} of writes are lost`
    : 'takes over with `shoal volume failover`'
  const longer = standbyMaxIntervalMs(labels) ? `, or up to ${labels[MAX_INTERVAL_LABEL]} under heavy writes` : ''
  const backups = `"${labels[BACKUP_LABEL]}" ${labels[TIME_ZONE_LABEL] ?? 'UTC'}, keeping ${labels[KEEP_LABEL] || 'all'}`
  return [
    ...(domains.length > 0 ? domains : ['none']).map((domain) => `Domain:   ${domain}`),
    ...domainLines,
    `Data:     ${[...new Set(data)].join(', ') || 'none yet'}; volumes that are added later are included`,
    `Backups:  ${labels[BACKUP_LABEL] ? backups : 'none'}`,
    ...(labels[BACKUP_LABEL]
      ? [`Verify:   ${labels[VERIFY_LABEL] ? `the latest backup, at "${labels[VERIFY_LABEL]}"` : 'none'}`]
      : []),
    ...(sizeBytes
      ? [`Size:     ${binarySize(sizeBytes)} for all data; \`shoal protect --size\` raises it without a restart`]
      : []),
    ...(pointRetentionMs(labels)
      ? [`Rollback: restore points for ${labels[RESTORE_POINTS_LABEL]}, for \`shoal stack rollback --with-data\``]
      : []),
    `Standby:  ${standbyIntervalMs(labels) ? `a snapshot every ${labels[STANDBY_LABEL]}${longer}; ${failover}` : 'none'}`,
    ...(hasBarriers({ labels, routes })
      ? [
          'Lossless: a write through a domain is answered when the standby has it, which takes longer (off: --no-lossless)',
        ]
      : []),
  ]
}

const hasBarriers = ({ labels, routes }: Protection): boolean =>
  failoverMaxLossMs(labels) > 0 && losslessLabel(labels) !== false && [...routes.values()].flat().length > 0

/** Names the writes that a standby can lack although it is up to date. `project` has the ports that stay published. */
export function losslessWarnings(project: Project, protection: Protection): string[] {
  if (!standbyIntervalMs(protection.labels)) return []
  return Object.entries(project.services).flatMap(
    ([name, { image = '', entrypoint, command, environment, ports = [] }]) => {
      const published = ports.flatMap(({ host_ip = '', published, target }) =>
        isLoopback(host_ip) ? [] : published || (target ?? []),
      )
      const env = Object.entries(environment ?? {}).map(([key, value]) => `${key}=${value ?? ''}`)
      // Configuration files are read by the task's node, and `shoal check` has the result.
      const delayed = storeSettings({ image, words: [entrypoint ?? [], command ?? []].flat(), env })
        .filter(({ persistence }) => persistence !== 'redis-unknown')
        .flatMap((settings) => delayedWrites(settings) ?? [])
      return [
        ...(hasBarriers(protection) ? portWrites(name, published) : []),
        ...delayed.map(({ cause, remedy }) => `the last writes to ${name}, which ${cause}: ${remedy}`),
      ].map((writes) => `a failover can still lose ${writes}`)
    },
  )
}

/** Warns of what in the project's files limits its protection. */
export const projectWarnings = (classified: Classification, { labels }: Protection): string[] => [
  ...(labels[BACKUP_LABEL] || standbyIntervalMs(labels) ? unprotectedData(classified) : []),
  ...(failoverMaxLossMs(labels) ? unfencedServices(classified.project) : []),
]

function unprotectedData({ project, mounts }: Classification): string[] {
  const excluded = excludedSources(project)
  const warnings = mounts.flatMap(({ kind, shownSource, mount }) => {
    const source = kind === 'volume' ? (project.volumes[mount.source!]?.name ?? '') : shownSource
    if (mount.read_only || isExcluded(source, excluded)) return []
    if (kind === 'host') return `${shownSource} is a path of one host, and is not protected${importRemedy(shownSource)}`
    if (kind !== 'volume' || isProjectData(project.volumes[mount.source!] ?? {})) return []
    const isImportable = project.volumes[mount.source!]?.external && mount.volume?.labels?.[HOME_LABEL]
    const remedy = isImportable ? `. Unless another project uses it, run "shoal protect --import ${shownSource}"` : ''
    return `these settings do not apply to volume ${shownSource}, which is outside the project's group: only its own labels count${remedy}`
  })
  return [...new Set(warnings)]
}

function unfencedServices(project: Project): string[] {
  return Object.entries(project.services).flatMap(([name, service]) => {
    const obstacle = fenceObstacle({
      networks: [service.network_mode ?? ''],
      isPrivileged: service.privileged ?? false,
      addedCapabilities: service.cap_add ?? [],
    })
    if (!obstacle || !service.volumes?.some(({ source = '' }) => isProjectData(project.volumes[source] ?? {})))
      return []
    return `the deploy will refuse an automatic failover, since ${name} ${obstacle}: change that, or remove ${MAX_LOSS_LABEL} from ${SHOAL_FILE}`
  })
}
