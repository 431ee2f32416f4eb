// The labels that older versions would ignore or misread. The managers' admission, the scheduler's filter, the check of a
// new manager and the command's refusal all read this table (docs/internals/checklists.md, "A new label").

import { printable } from '../printable.js'
import { ADDRESS_JOB_LABEL } from './address-job.js'
import { AUTOSCALE_LABEL } from './autoscale.js'
import { CHECK_LABEL, DOMAIN_LABEL, DOMAIN_LABELS, hasRouteOptions } from './domain-labels.js'
import { AUTO_DUMP, AUTO_DUMPS, DUMP_LABEL, dumpCommandOf, GROUP_DUMPS } from './dumps.js'
import { extendedUnitLabels } from './extended-units.js'
import type { FeatureName } from './features.js'
import { LABELS, labelGroup } from './label-table.js'
import type { Labels } from './labels.js'
import { HEALTH_LABEL, usesReadiness } from './readiness.js'
import { HOLD_LABEL, REQUEST_HOLDS } from './request-hold.js'
import { pointRetentionMs, RESTORE_POINTS_LABEL } from './restore-points.js'
import { SECRET_ENV_LABEL, usesSecretEnv } from './secret-env.js'
import { labelledVersion, SOURCE_LABEL } from './source-label.js'
import { STACK_AFFINITY, WITH_STACK_LABEL } from './stack-affinity-label.js'
import { mustSurviveHost, SURVIVE_LABEL } from './survive-label.js'
import { GROUP_LABEL, labelledGroup } from './volume-group.js'
import { labelledSizeBytes, SIZE_LABEL } from './volume-size.js'
import {
  FAILOVER_AFTER_LABEL,
  failoverAfterMs,
  failoverMaxLossMs,
  MAX_INTERVAL_LABEL,
  MAX_LOSS_LABEL,
  STANDBY_LABEL,
  standbyIntervalMs,
  standbyMaxIntervalMs,
} from './volume-standby.js'
import { WRITERS_LABEL, writersOf } from './volume-writers.js'

/** The labels of one service, by their place. */
export interface ServiceLabels {
  /** Whether it has `HostConfig.Compose`, which is gated like a label. */
  readonly hasComposeOptions?: boolean
  readonly service: Labels
  readonly container: Labels
  readonly volumes: readonly { readonly name: string; readonly labels: Labels }[]
  /** Whether it has a mount of type image. That is no label, but needs the same checks. */
  readonly mountsImage?: boolean
}

/** One use of a gated label by a service. */
export interface LabelUse {
  /** The use as messages name it, such as "the volume label shoal.size". */
  readonly what: string
  /** The volume that has the label. Absent for a label of the service or its containers. */
  readonly volume?: string
  /** The label's value, if another value counts as a new use. */
  readonly value?: string
}

/** A label that all managers must know, and possibly other nodes. */
export interface LabelGate {
  /** The feature that the label needs. `features.ts` has the release that added it. */
  readonly feature: FeatureName
  readonly usesIn: (labels: ServiceLabels) => LabelUse[]
  /**
   * The nodes that must know the label when a service gets it: all, or those that meet the service's constraints. Later
   * updates are accepted after an older node has joined.
   */
  readonly nodes?: 'all' | 'eligible'
  /** What to do instead of upgrading those nodes. */
  readonly alternative?: string
  /** The task's node applies the label, so the scheduler avoids older nodes. Only for labels of containers and volumes. */
  readonly isAppliedByNode?: true
  /** A service that has the label already can be updated while a manager is older. */
  readonly acceptsStored?: true
  /**
   * Whether the tasks cannot work without the label. The command then refuses dockerd too, and the leader also checks a
   * rollback.
   */
  readonly isEssential?: true
  /** The leader checks a rollback too, although the command accepts dockerd. */
  readonly checksRollback?: true
}

type Finder = LabelGate['usesIn']

const onService =
  (what: string, isUsed: (labels: ServiceLabels) => boolean): Finder =>
  (labels) =>
    isUsed(labels) ? [{ what }] : []

/** Finds the volumes for which `read` returns a truthy value. */
const onVolumes =
  (label: string, read: (labels: Labels) => unknown): Finder =>
  ({ volumes }) =>
    volumes
      .filter(({ labels }) => read(labels))
      .map(({ name }) => ({ what: `the volume label ${label}`, volume: name }))

/** Finds a use of the gateway's labels, which may be on the service or on its containers. */
const onDomains =
  (what: string, isUsed: (labels: Labels) => boolean): Finder =>
  ({ service, container }) => {
    const labels = { ...container, ...service }
    if (!labels[DOMAIN_LABEL]?.trim() || !isUsed(labels)) return []
    return [{ what, value: JSON.stringify(DOMAIN_LABELS.map((key) => labels[key])) }]
  }

/** Whether the label's value has a meaning. Earlier versions have left its other values to users. */
function hasValidValue(key: string, labels: Labels): boolean {
  const value = labels[key]?.trim().toLowerCase()
  return value !== undefined && value !== 'none' && (LABELS[key]?.syntax?.matches(value) ?? true)
}

const unitUses = (labels: readonly string[]): LabelUse[] =>
  labels.map((label) => ({ what: `the unit of the label ${printable(label, 100)}` }))

const BACKUP_LABELS = labelGroup('shoal.backup')
const PLACEMENT_LABELS = labelGroup('shoal.placement')

/**
 * The labels that need a feature of the nodes or managers. If a service needs several features that a node lacks, the
 * refusal names the first.
 */
export const LABEL_GATES: readonly LabelGate[] = [
  {
    feature: 'secret-env',
    usesIn: onService(`the label ${SECRET_ENV_LABEL}`, ({ container }) => usesSecretEnv(container)),
    nodes: 'eligible',
    alternative: 'add a constraint',
    isAppliedByNode: true,
    isEssential: true,
  },
  {
    feature: 'image-mounts',
    usesIn: onService('a mount of project files or of an image', ({ mountsImage }) => mountsImage === true),
    nodes: 'eligible',
    alternative: 'add a constraint',
    isAppliedByNode: true,
    isEssential: true,
  },
  { feature: 'volume-size', usesIn: onVolumes(SIZE_LABEL, labelledSizeBytes) },
  { feature: 'volume-standby', usesIn: onVolumes(STANDBY_LABEL, standbyIntervalMs) },
  {
    feature: 'volume-writers',
    usesIn: ({ volumes }) =>
      volumes.flatMap(({ name, labels }) => {
        const writers = writersOf(labels)
        return writers ? { what: `the volume label ${WRITERS_LABEL}=${writers}`, volume: name } : []
      }),
    nodes: 'eligible',
    alternative: 'add a constraint',
    isAppliedByNode: true,
  },
  { feature: 'volume-homes', usesIn: onVolumes('shoal.home=one', (labels) => labels['shoal.home'] === 'one') },
  {
    feature: 'volume-sources',
    usesIn: onVolumes(SOURCE_LABEL, labelledVersion),
    isAppliedByNode: true,
  },
  {
    feature: 'restore-points',
    usesIn: onVolumes(RESTORE_POINTS_LABEL, pointRetentionMs),
    nodes: 'eligible',
    alternative: 'add a constraint',
  },
  { feature: 'volume-groups', usesIn: onVolumes(GROUP_LABEL, labelledGroup) },
  { feature: 'volume-failover', usesIn: onVolumes(MAX_LOSS_LABEL, failoverMaxLossMs) },
  // Any node that can run the service may become the standby.
  { feature: 'failover-after', usesIn: onVolumes(FAILOVER_AFTER_LABEL, failoverAfterMs), nodes: 'eligible' },
  { feature: 'standby-max-interval', usesIn: onVolumes(MAX_INTERVAL_LABEL, standbyMaxIntervalMs), nodes: 'eligible' },
  {
    feature: 'min-available',
    usesIn: onService('the label shoal.min-available', ({ service }) => hasValidValue('shoal.min-available', service)),
  },
  {
    feature: 'readiness',
    usesIn: onService(`the label ${HEALTH_LABEL}=readiness`, ({ service }) => usesReadiness({ labels: service })),
    nodes: 'all',
  },
  {
    feature: 'forecast',
    usesIn: onService(`the label ${SURVIVE_LABEL}=host`, ({ service }) => mustSurviveHost(service)),
  },
  {
    feature: 'backups',
    usesIn: onVolumes('shoal.backup', (labels) => BACKUP_LABELS.some((key) => key in labels)),
  },
  {
    feature: 'backup-retention',
    usesIn: onVolumes(
      'shoal.backup.max-shrink, or manual in shoal.backup.keep,',
      (labels) => 'shoal.backup.max-shrink' in labels || /manual/i.test(labels['shoal.backup.keep'] ?? ''),
    ),
  },
  {
    feature: 'backup-prune',
    usesIn: onVolumes('shoal.backup.prune', (labels) => 'shoal.backup.prune' in labels),
    nodes: 'eligible',
    alternative: 'add a constraint',
  },
  {
    feature: 'replica-backups',
    usesIn: onVolumes('shoal.backup.replicas', (labels) => 'shoal.backup.replicas' in labels),
  },
  {
    feature: 'backup-verify',
    usesIn: onVolumes(
      'shoal.backup.verify',
      (labels) => 'shoal.backup.verify' in labels || 'shoal.backup.verify-command' in labels,
    ),
  },
  {
    feature: 'job-timeout',
    usesIn: onService('the label shoal.job.timeout', ({ service, container }) =>
      hasValidValue('shoal.job.timeout', { ...container, ...service }),
    ),
  },
  {
    feature: 'placement',
    usesIn: ({ service }) =>
      PLACEMENT_LABELS.filter((key) => key in service).map((key) => ({ what: `the label ${key}` })),
  },
  {
    feature: STACK_AFFINITY,
    usesIn: onService(`the label ${WITH_STACK_LABEL}`, ({ service }) => WITH_STACK_LABEL in service),
  },
  {
    feature: 'compose-options',
    usesIn: onService('the Compose options of "shoal deploy"', ({ hasComposeOptions }) => hasComposeOptions === true),
    nodes: 'eligible',
    alternative: 'add a constraint',
    isAppliedByNode: true,
    isEssential: true,
  },
  {
    feature: 'gateway',
    usesIn: onDomains(`label ${DOMAIN_LABEL}`, () => true),
    acceptsStored: true,
    checksRollback: true,
  },
  {
    feature: 'gateway-route-options',
    usesIn: onDomains('a domain with a wildcard, h2c, access rules or an error page', hasRouteOptions),
    acceptsStored: true,
    checksRollback: true,
  },
  {
    feature: 'domain-checks',
    usesIn: onDomains(`label ${CHECK_LABEL}`, (labels) => Boolean(labels[CHECK_LABEL]?.trim())),
    acceptsStored: true,
    checksRollback: true,
  },
  {
    feature: 'release-errors',
    usesIn: onService(
      'the label shoal.domain.max-error-rate',
      ({ service, container }) => 'shoal.domain.max-error-rate' in { ...container, ...service },
    ),
    // Any node may become a gateway.
    nodes: 'all',
  },
  {
    feature: REQUEST_HOLDS,
    usesIn: onService(
      `the label ${HOLD_LABEL}`,
      ({ service, container }) => HOLD_LABEL in { ...container, ...service },
    ),
    // Any node may become a gateway.
    nodes: 'all',
  },
  {
    feature: GROUP_DUMPS,
    usesIn: onService(`the label ${DUMP_LABEL}`, ({ service }) => dumpCommandOf(service) !== ''),
    // Any node may become the group's home, or verify its backups.
    nodes: 'all',
    acceptsStored: true,
  },
  {
    feature: AUTO_DUMPS,
    usesIn: onService(`the label ${DUMP_LABEL}=${AUTO_DUMP}`, ({ service }) => dumpCommandOf(service) === AUTO_DUMP),
  },
  {
    feature: 'address-jobs',
    usesIn: onService(`the label ${ADDRESS_JOB_LABEL}`, ({ service }) => ADDRESS_JOB_LABEL in service),
    isEssential: true,
  },
  { feature: 'autoscale', usesIn: onService('autoscaling', ({ service }) => AUTOSCALE_LABEL in service) },
  {
    feature: 'extended-units',
    usesIn: ({ service, container }) => unitUses(extendedUnitLabels('service', { ...container, ...service })),
    acceptsStored: true,
  },
  {
    feature: 'extended-units',
    usesIn: ({ volumes }) => unitUses(volumes.flatMap(({ labels }) => extendedUnitLabels('volume', labels))),
    nodes: 'all',
    alternative: 'use a unit such as G, s, m or h',
    acceptsStored: true,
  },
]

/** Returns the uses of a gate that an update adds. `stored` is null for a new service. */
export function addedUses(gate: LabelGate, next: ServiceLabels, stored: ServiceLabels | null): LabelUse[] {
  const known = stored ? gate.usesIn(stored) : []
  return gate
    .usesIn(next)
    .filter(
      (use) =>
        !known.some(({ what, volume, value }) => what === use.what && value === use.value && volume === use.volume),
    )
}
