// Makes the deployment of a sealed copy from a stack's specifications, for the leader's own copies. Pure.
// cli/deploy/sealed-project.ts does the same with a Compose project.
import {
  type DeployedService,
  DeployRequest,
  type Mount,
  MountType,
  type NetworkAttachmentConfig,
  NetworkSpec,
  ProjectManifest,
  ProjectRequest,
  type ServiceSpec,
} from '#proto'
import { STACK_LABEL } from '../../../common/index.js'
import { labelEntries } from '../../../common/rules/domain-labels.js'
import {
  COPY_OF_LABEL,
  isHarmlessHostPath,
  LOCAL_LOG_DRIVERS,
  nameInCopy,
  sealedLabels,
  sealedVolumeLabels,
} from '../../../common/rules/sealed-copy.js'
import { SECRET_ENV_LABEL, secretVariables, usesSecretEnv } from '../../../common/rules/secret-env.js'
import { networksOf, withPayloadIds } from '../../objects/index.js'
import { AVOID_LABEL, WITH_LABEL } from '../../placement/placement-labels.js'
import type { ReadView } from '../../store/index.js'
import { nameOf } from '../stacks/steps.js'
import { isTriggered } from './copied-service.js'

export interface CopyOfServices {
  /** The new deployment's id. */
  readonly id: string
  readonly source: string
  /** The name of the copy. */
  readonly stack: string
  /** Services of `source`. Their networks, secrets and configs are in the store. */
  readonly services: readonly Pick<DeployedService, 'spec' | 'dependencies'>[]
  /** The deployment that the copy is made for. It is stored in the copy's record. */
  readonly ownerDeploymentId: string
}

/**
 * Builds the deploy request of a sealed copy from the source's services. The copy mounts the source's own secrets,
 * configs and project files, which no task can change. The request has no user. What cannot be sealed is unchanged in
 * it, so that `copyObstacles` names that.
 */
export function sealedRequest(view: ReadView, input: CopyOfServices): DeployRequest {
  const { id, source, stack, ownerDeploymentId } = input
  const services = input.services.filter(({ spec }) => !isTriggered(spec!))
  const names = new Set(services.map(({ spec }) => nameOf(spec)))
  const networks = new Map<string, NetworkSpec>()
  const attach = (attachment: NetworkAttachmentConfig, service: string): NetworkAttachmentConfig => {
    const { target, aliases } = attachment
    if (target === 'host' || target === 'none') return attachment
    const original = (view.get('network', target) ?? view.byName('network', target))?.spec
    const name = nameInCopy(original ? nameOf(original) : target, input)
    const { ipv6Enabled = false, ipv4Disabled = false } = original ?? {}
    const options = original?.driverConfig?.name === 'overlay' ? original.driverConfig.options : {}
    const annotations = { name, labels: { [STACK_LABEL]: stack } }
    const driverConfig = { name: 'overlay', options }
    networks.set(name, NetworkSpec.create({ annotations, driverConfig, ipv6Enabled, ipv4Disabled, internal: true }))
    // The application may know its services by their full names.
    return { ...attachment, target: name, aliases: [...new Set([...aliases, service])], addresses: [] }
  }
  const sealed = services.map(({ spec, dependencies }): DeployedService => {
    const attachments = networksOf(spec).map((attachment) => attach(attachment, nameOf(spec)))
    return {
      spec: sealedSpec(withPayloadIds(view, spec!), input, attachments),
      dependencies: dependencies.flatMap((d) => (names.has(d.name) ? { ...d, name: nameInCopy(d.name, input) } : [])),
      isForced: false,
      unchangedAt: null,
      keepsImage: false,
    }
  })
  const copy = { source, point: '', opens: false, domains: {}, isDataOnly: false, ownerDeploymentId }
  const project = ProjectRequest.create({ manifest: ProjectManifest.create(), copy })
  return DeployRequest.create({ id, stack, services: sealed, networks: [...networks.values()], project })
}

function sealedSpec(spec: ServiceSpec, names: CopyOfServices, networks: NetworkAttachmentConfig[]): ServiceSpec {
  const { source, stack } = names
  const task = spec.task!
  const container = task.container!
  const own = (name: string): string => (name.startsWith(`${source}_`) ? nameInCopy(name, names) : name)
  const labels: Record<string, string> = { ...sealedLabels(spec.annotations?.labels), [COPY_OF_LABEL]: source }
  for (const key of [WITH_LABEL, AVOID_LABEL]) if (labels[key]) labels[key] = labelEntries(labels[key]).map(own).join()
  const containerLabels = sealedLabels(container.labels)
  // An entry may name its secret without the source's prefix.
  if (usesSecretEnv(container.labels))
    containerLabels[SECRET_ENV_LABEL] = secretVariables(container)
      .map(({ name, secretName }) => `${name}=${secretName}`)
      .join()
  const compose = container.host?.compose
  const host = compose && {
    ...container.host!,
    compose: {
      ...compose,
      networkService: own(compose.networkService),
      pidService: own(compose.pidService),
      ipcService: own(compose.ipcService),
    },
  }
  return {
    ...spec,
    annotations: { name: nameInCopy(nameOf(spec), names), labels: { ...labels, [STACK_LABEL]: stack } },
    endpoint: spec.endpoint && { ...spec.endpoint, ports: [] },
    networks: [],
    task: {
      ...task,
      networks,
      logDriver: LOCAL_LOG_DRIVERS.includes(task.logDriver?.name ?? '')
        ? task.logDriver
        : { name: 'local', options: {} },
      container: {
        ...container,
        labels: { ...containerLabels, [STACK_LABEL]: stack },
        mounts: container.mounts.map((mount) => sealedMount(mount, names)),
        host: host ?? container.host,
      },
    },
  }
}

function sealedMount(mount: Mount, names: CopyOfServices): Mount {
  if (mount.type === MountType.BIND && isHarmlessHostPath(mount.source)) return { ...mount, readonly: true }
  if (mount.type !== MountType.VOLUME || mount.volumeLabels[STACK_LABEL] !== names.source) return mount
  const source = /^\{\{\s*\.Service\.Name/.test(mount.source) ? mount.source : nameInCopy(mount.source, names)
  return { ...mount, source, volumeLabels: { ...sealedVolumeLabels(mount.volumeLabels), [STACK_LABEL]: names.stack } }
}
