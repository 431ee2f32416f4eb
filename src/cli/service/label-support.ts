// An older daemon stores a label that it does not know, and ignores it. So only the command can refuse that label.
import { releaseOf, versionNeededFor } from '../../common/rules/features.js'
import { addedUses, LABEL_GATES, type ServiceLabels } from '../../common/rules/label-gates.js'
import type { OptionalLabels } from '../../common/rules/labels.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'

/** The parts of the API's ServiceSpec that have labels. */
interface LabelledSpec {
  readonly Labels?: OptionalLabels
  readonly TaskTemplate?: {
    readonly ContainerSpec?: {
      readonly HostConfig?: { readonly Compose?: object }
      readonly Labels?: OptionalLabels
      readonly Mounts?:
        | readonly { readonly Source?: string; readonly VolumeOptions?: { readonly Labels?: OptionalLabels } }[]
        | null
    }
  }
}

/** A service that a command creates or updates. */
export interface SpecChange {
  readonly spec: object
  /** The stored spec, which is absent for a new service. */
  readonly stored?: object
}

/** Refuses labels that a change adds, if the daemon is too old for them. @throws Exit */
export async function checkLabelSupport(api: Pick<Api, 'get'>, changes: readonly SpecChange[]): Promise<void> {
  const added = changes.flatMap(({ spec, stored = {} }) =>
    LABEL_GATES.flatMap((gate) => addedUses(gate, labelsOf(spec), labelsOf(stored)).map((use) => ({ gate, use }))),
  )
  // Builds that call themselves 0.1.0 may have any feature of 0.2.0.
  const checked = added.filter(({ gate }) => releaseOf(gate.feature) !== '0.2.0')
  if (checked.length === 0) return
  const { compareVersions } = await import('../../compose/index.js')
  const { Components } = await api.get<{ Components?: { Name: string; Version: string }[] }>('/version')
  const version = Components?.find(({ Name }) => Name === 'shoald')?.Version
  const unsupported = checked.find(({ gate }) =>
    version === undefined ? gate.isEssential : compareVersions(version, releaseOf(gate.feature)) < 0,
  )
  if (!unsupported) return
  const { gate, use } = unsupported
  throw new Exit(1, `this daemon would ignore ${use.what}: upgrade it to ${versionNeededFor(gate.feature)}`)
}

function labelsOf(spec: LabelledSpec): ServiceLabels {
  const container = spec.TaskTemplate?.ContainerSpec
  return {
    hasComposeOptions: Boolean(container?.HostConfig?.Compose),
    service: spec.Labels ?? {},
    container: container?.Labels ?? {},
    volumes: (container?.Mounts ?? []).map((mount) => ({
      name: mount.Source ?? '',
      labels: mount.VolumeOptions?.Labels ?? {},
    })),
  }
}
