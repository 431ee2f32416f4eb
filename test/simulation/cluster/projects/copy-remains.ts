import { RestorePointReason } from '#proto'
import { STACK_LABEL } from '../../../../src/common/index.js'
import type { Simulation } from '../simulation.js'

/** Lists everything that the managers and the nodes have of a copy. */
export function remainsOf(sim: Simulation, stack: string): string[] {
  const view = sim.view()
  const objects = (['service', 'network', 'secret', 'config', 'volume'] as const).flatMap((kind) =>
    view
      .list(kind)
      .flatMap(({ spec }) =>
        spec?.annotations?.labels[STACK_LABEL] === stack ? `${kind} ${spec.annotations.name}` : [],
      ),
  )
  const onNodes = view
    .list('node')
    .flatMap(({ description }) => [
      ...(description?.volumes ?? []).flatMap(({ name }) => (name.startsWith(`${stack}_`) ? `a copy of ${name}` : [])),
      ...(description?.restorePoints ?? [])
        .flatMap(({ points }) => points)
        .flatMap(({ reason }) => (reason === RestorePointReason.POINT_FOR_COPY ? 'a restore point' : [])),
    ])
  return [
    ...objects,
    ...onNodes,
    ...sim.containers().flatMap(({ service }) => (service.startsWith(`${stack}_`) ? `a container of ${service}` : [])),
    ...(view.get('projectRecord', stack) ? ['the record'] : []),
  ]
}
