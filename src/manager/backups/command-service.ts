import type { Service } from '#proto'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { desiredReplicas, isJob } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { sampleTask, VolumeIndex, volumeUses } from '../volume-model/index.js'

export const COMMAND_LABEL = 'shoal.backup.command'
export const RESTORE_COMMAND_LABEL = 'shoal.backup.restore-command'

/**
 * Says so if the command of a label could run in services that differ in their image, or in where they mount the volume.
 * Labels of a stack's volume are on every mount of it, so they do not choose one. Null if there is no doubt.
 */
export function commandAmbiguity(index: VolumeIndex, volume: string, label: string): string | null {
  const writers = index.services(volume).filter(({ service, use }) => use.isWritable && !isJob(service))
  const labelled = writers.filter(({ use }) => label in use.labels)
  const services = (labelled.length > 0 ? labelled : writers).map(({ service }) => service)
  const environmentOf = ({ spec }: Service): string => {
    const { image, mounts = [] } = spec?.task?.container ?? {}
    return [image, ...mounts.filter((m) => m.source === volume).map((m) => m.target)].join(' ')
  }
  if (new Set(services.map(environmentOf)).size < 2) return null
  const names = listOf(services.map((s) => printable(s.spec?.annotations?.name ?? '')).sort())
  return `${label} may run in any of the services ${names}: give the label only to the mount of the right one (volume.labels in a stack file), or make the other mounts read-only`
}

/** The same for the volumes of a service that was created or updated. */
export function commandWarnings(view: ReadView, service: Service): string[] {
  const index = new VolumeIndex(view)
  return volumeUses(sampleTask(service)).flatMap(({ name, labels }) => {
    const ambiguity = COMMAND_LABEL in labels ? commandAmbiguity(index, name, COMMAND_LABEL) : null
    return ambiguity === null ? [] : [`volume ${printable(name)}: ${ambiguity}`]
  })
}

/** Why the service has no task that a command could run in, with the remedy; null unless an operator has stopped it. */
export function stoppedText(service: Service): string | null {
  const name = printable(service.spec?.annotations?.name ?? service.id)
  if (service.halt?.all) return `it is stopped: run "shoal service start ${name}"`
  return desiredReplicas(service) === 0 && service.spec?.mode?.replicated
    ? `it has 0 replicas: run "shoal service scale ${name}=1"`
    : null
}
