import type { Service, ServiceSpec, StackPlan } from '../../compose/stack/index.js'

interface Mount {
  readonly Type?: string
  readonly Source?: string
  readonly ReadOnly?: boolean
}

/** For a deploy without `--prune`: the services that have left the file, and still write to one of its volumes. */
export function orphanWriterWarnings({ services, orphans }: Pick<StackPlan, 'services' | 'orphans'>): string[] {
  const declared = new Set(services.flatMap(({ spec }) => volumesOf(spec).map((mount) => mount.Source)))
  return orphans.filter(mayRun).flatMap(({ Spec }) =>
    volumesOf(Spec)
      .filter((mount) => !mount.ReadOnly && declared.has(mount.Source))
      .map(
        ({ Source }) =>
          `service ${Spec.Name} is no longer in the file, but still writes to volume ${Source}: deploy with --prune to remove it`,
      ),
  )
}

const volumesOf = (spec: ServiceSpec): Mount[] =>
  ((spec.TaskTemplate.ContainerSpec.Mounts ?? []) as Mount[]).filter((mount) => mount.Type === 'volume' && mount.Source)

const mayRun = ({ Spec, Halt }: Service): boolean => !Halt?.All && Spec.Mode.Replicated?.Replicas !== 0
