import { ignoredLabels, ignoredServiceLabels, labelWarning } from '../../common/rules/known-labels.js'
import type { Labels } from '../../common/rules/labels.js'
import { droppedStandbyWarnings } from '../../common/rules/volume-standby.js'
import type { Project } from '../../compose/index.js'
import type { ServiceSpec, ServiceStep } from '../../compose/stack/index.js'

interface Mount {
  readonly Source?: string
  readonly Target: string
  readonly VolumeOptions?: { readonly Labels?: Labels }
}

/**
 * Returns warnings about the labels of a stack that have no effect. The managers give the same ones for services, but
 * only for those that a deploy writes.
 */
export function labelWarnings(p: Project, specs: readonly ServiceSpec[]): string[] {
  const ofServices = specs.flatMap(({ Name, Labels, TaskTemplate: { ContainerSpec } }) => {
    const volumes = ((ContainerSpec.Mounts ?? []) as Mount[]).map((mount) => ({
      name: mount.Source || `at ${mount.Target}`,
      labels: mount.VolumeOptions?.Labels,
    }))
    const container = ContainerSpec.Labels as Labels | undefined
    return ignoredServiceLabels({ service: Labels, container, volumes }).map((l) => `${Name}: ${labelWarning(l)}`)
  })
  const ofOthers = (['network', 'secret', 'config'] as const).flatMap((kind) =>
    Object.entries(p[`${kind}s`]).flatMap(([key, { labels }]) => ignoredLabels(labels, kind, `${kind} ${key}`)),
  )
  return [...ofServices, ...ofOthers.map(labelWarning)]
}

/**
 * Returns the warnings about volumes that would lose their standby, for a dry run with managers that cannot give them.
 */
export function standbyWarnings(steps: readonly Pick<ServiceStep, 'old' | 'spec'>[]): string[] {
  const mountsOf = (spec?: ServiceSpec): Mount[] => (spec?.TaskTemplate.ContainerSpec.Mounts ?? []) as Mount[]
  return steps.flatMap(({ old, spec }) =>
    mountsOf(spec).flatMap(({ Source = '', VolumeOptions }) => {
      const before = mountsOf(old?.Spec).find((mount) => mount.Source === Source)
      return droppedStandbyWarnings(Source, before?.VolumeOptions?.Labels, VolumeOptions?.Labels)
    }),
  )
}
