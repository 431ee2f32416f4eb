import type { ServiceSpec } from '#proto'
import {
  AUTOSCALE_LABEL,
  type AutoscalePolicy,
  parseAutoscale,
  SHOWN_REPLICAS_LABEL,
} from '../../common/rules/autoscale.js'
import { WRITERS_LABEL, writersOf } from '../../common/rules/volume-writers.js'
import { badSpec, reservedCpus } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { findVolume, HOME_LABEL, sampleTask, volumeUses } from '../volume-model/index.js'
import { TOLERANCE } from './options.js'

/** @throws invalid `badSpec` | `badAutoscale` if the spec asks for autoscaling that cannot work */
export function checkAutoscale(view: ReadView, spec: ServiceSpec): void {
  const labels = spec.annotations?.labels ?? {}
  const unknown = Object.keys(labels).find((k) => k.startsWith(`${AUTOSCALE_LABEL}.`) && k !== SHOWN_REPLICAS_LABEL)
  if (unknown) throw badSpec(`unknown label ${JSON.stringify(unknown)}: use ${AUTOSCALE_LABEL}=min=2,max=20,cpu=60`)
  const label = labels[AUTOSCALE_LABEL]
  if (label === undefined) {
    if (spec.task?.container?.labels[AUTOSCALE_LABEL] === undefined) return
    throw badSpec(
      `${AUTOSCALE_LABEL} is a label of the service, not of its containers: use --autoscale, or deploy.labels in a stack file`,
    )
  }
  const policy = parseAutoscale(label)
  if (!spec.mode?.replicated)
    throw badSpec(
      `${spec.mode?.global ? 'a global service' : 'a job'} cannot be autoscaled: use the mode replicated, or remove ${AUTOSCALE_LABEL}`,
    )
  if (reservedCpus(spec) === 0)
    throw badSpec(
      `autoscaling needs a CPU reservation, of which cpu=${policy.cpuPercent} is a percentage: add --reserve-cpu, or deploy.resources.reservations.cpus in a stack file`,
    )
  for (const use of policy.max > 1 ? volumeUses(sampleTask({ id: '', spec })) : [])
    if (
      use.isWritable &&
      !use.isPerSlot &&
      writersOf(use.labels) !== 'shared' &&
      (use.labels[HOME_LABEL] === 'one' || use.group || findVolume(view, use.name))
    )
      throw badSpec(
        `volume ${use.name} has a home, and autoscaled replicas would all write to it at once: mount it read-only, put {{.Task.Slot}} in its name for a volume for each replica, give it the label ${WRITERS_LABEL}=shared, or remove ${AUTOSCALE_LABEL}`,
      )
}

/** What a user may not expect of autoscaling with this spec. */
export function policyWarnings(spec: ServiceSpec, { cpuPercent, min, max }: AutoscalePolicy): string[] {
  const limitPercent = (100 * Number(spec.task?.resources?.limits?.nanoCpus ?? 0)) / 1e9 / reservedCpus(spec)
  const isUnreachable = limitPercent > 0 && limitPercent <= cpuPercent * (1 + TOLERANCE)
  const perSlot = volumeUses(sampleTask({ id: '', spec })).find((use) => use.isWritable && use.isPerSlot)
  return [
    ...(isUnreachable
      ? [
          `the CPU limit is ${Math.round(limitPercent)}% of the reservation, so the service never scales up at cpu=${cpuPercent}: lower the target or raise the limit`,
        ]
      : []),
    ...(perSlot && min < max
      ? [
          `each replica has its own volume, such as ${perSlot.name}: after a scale-down no task serves the data of the removed replicas; use a fixed number of replicas for a database`,
        ]
      : []),
  ]
}
