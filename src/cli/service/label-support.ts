// dockerd or an older shoald stores a label that it does not know, and ignores it. So only the command can refuse that label.

import { ADDRESS_JOB_LABEL } from '../../common/rules/address-job.js'
import { releaseOf, versionNeededFor } from '../../common/rules/features.js'
import { addedUses, LABEL_GATES, type ServiceLabels } from '../../common/rules/label-gates.js'
import type { OptionalLabels } from '../../common/rules/labels.js'
import { SECRET_ENV_LABEL, usesSecretEnv } from '../../common/rules/secret-env.js'
import { atLeast } from '../../common/version-order.js'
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

/** The settings without which tasks cannot work, and which dockerd would ignore. */
const SHOAL_ONLY: Readonly<Record<string, (labels: ServiceLabels) => boolean>> = {
  [`the label ${SECRET_ENV_LABEL}`]: ({ container }) => usesSecretEnv(container),
  [`the label ${ADDRESS_JOB_LABEL}`]: ({ service }) => ADDRESS_JOB_LABEL in service,
  'the Compose options of "shoal deploy"': ({ hasComposeOptions }) => hasComposeOptions === true,
}

/** Refuses labels that a change adds, if the daemon would ignore them. @throws Exit */
export async function checkLabelSupport(api: Pick<Api, 'get'>, changes: readonly SpecChange[]): Promise<void> {
  const labels = changes.map(({ spec, stored = {} }) => [labelsOf(spec), labelsOf(stored)] as const)
  const [shoalOnly] =
    Object.entries(SHOAL_ONLY).find(([, uses]) => labels.some(([next, stored]) => uses(next) && !uses(stored))) ?? []
  const gated = labels.flatMap(([next, stored]) =>
    LABEL_GATES.flatMap((gate) => addedUses(gate, next, stored).map((use) => ({ gate, use }))),
  )
  if (!shoalOnly && gated.length === 0) return
  const { Components } = await api.get<{ Components?: { Name: string; Version: string }[] }>('/version')
  const version = Components?.find(({ Name }) => Name === 'shoald')?.Version
  if (version === undefined && shoalOnly) throw new Exit(1, `this daemon would ignore ${shoalOnly}: it needs shoald`)
  const unsupported = gated.find(({ gate }) =>
    version === undefined ? gate.isEssential : !atLeast(version, releaseOf(gate.feature)),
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
