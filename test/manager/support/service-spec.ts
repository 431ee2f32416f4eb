import { ContainerSpec, Mount, MountType, ServiceMode, ServiceSpec, TaskSpec } from '#proto'
import { STACK_LABEL } from '../../../src/common/rules/stack-label.js'

export interface ServiceOptions {
  readonly image?: string
  readonly replicas?: number
  readonly mode?: Partial<ServiceMode>
  readonly labels?: Record<string, string>
  readonly volumes?: readonly string[]
  readonly volumeLabels?: Record<string, string>
  readonly networks?: readonly string[]
  readonly container?: Partial<ContainerSpec>
  readonly task?: Partial<TaskSpec>
  readonly spec?: Partial<ServiceSpec>
}

/** A name such as shop_web belongs to the stack shop. */
export const annotations = (name: string, labels: Record<string, string> = {}) => ({
  name,
  labels: name.includes('_') ? { [STACK_LABEL]: name.split('_')[0]!, ...labels } : labels,
})

export function serviceSpec(name: string, options: ServiceOptions = {}): ServiceSpec {
  const { image = 'app:1', replicas = 1, volumes = [], volumeLabels = {}, networks = [] } = options
  const mounts = volumes.map((source, i) =>
    Mount.create({ type: MountType.VOLUME, source, target: `/${i}`, volumeLabels }),
  )
  return ServiceSpec.create({
    annotations: annotations(name, options.labels),
    mode: ServiceMode.create(options.mode ?? { replicated: { replicas } }),
    task: TaskSpec.create({
      container: ContainerSpec.create({ image, mounts, ...options.container }),
      networks: networks.map((target) => ({ target, aliases: [], driverOpts: {}, addresses: [] })),
      ...options.task,
    }),
    ...options.spec,
  })
}
