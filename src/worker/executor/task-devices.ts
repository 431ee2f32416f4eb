import { existsSync, readdirSync } from 'node:fs'
import { type ContainerSpec, type GenericResource, HostOptions, type Task } from '#proto'
import { isCdiName } from '../../common/index.js'
import type { DeviceInventory } from '../../engine/index.js'

/** The resource that `service create --gpus` reserves. */
export const GPU = 'gpu'
const NVIDIA = /^nvidia\d+$/
/** Devices that every task with one of these cards needs too, if they exist. */
const NVIDIA_COMMON = ['nvidiactl', 'nvidia-uvm', 'nvidia-uvm-tools']

type CdiGpus = Pick<DeviceInventory, 'gpus' | 'devices'>
const NO_CDI: CdiGpus = { gpus: [], devices: [] }

/**
 * The host's GPUs as resources, one for each device, unless the operator has named some. NVIDIA's cards are named by
 * their paths with or without CDI: under a second name, a card that a running task has would be assigned again.
 */
export function gpusOf(named: readonly GenericResource[], dir = '/dev', cdi = NO_CDI): GenericResource[] {
  if (named.some((r) => r.kind.toLowerCase() === GPU)) return []
  const cards = readdirSync(dir)
    .filter((name) => NVIDIA.test(name))
    .sort()
    .map((name) => `${dir}/${name}`)
  return (cards.length > 0 ? cards : cdi.gpus).map((value) => ({ kind: GPU, value, count: 0 }))
}

/**
 * The container's spec with the devices that the managers chose for the task. Those are its resources that are named by
 * a device's path or a CDI name. A GPU's CDI device is preferred to its path, since it brings the driver's libraries.
 */
export function withChosenDevices(task: Task, spec: ContainerSpec, dir = '/dev', cdi = NO_CDI): ContainerSpec {
  const cdiNameOf = (path: string): string | undefined => {
    const owners = cdi.devices.filter((d) => cdi.gpus.includes(d.name) && d.nodes.includes(path))
    return owners.length === 1 ? owners[0]!.name : undefined
  }
  const chosen = task.assignedGenericResources
    .map((r) => r.value)
    .filter((value) => value.startsWith(`${dir}/`) || isCdiName(value))
    .map((value) => cdiNameOf(value) ?? value)
  if (chosen.length === 0) return spec
  const isNvidia = chosen.some((path) => path.startsWith(`${dir}/`) && NVIDIA.test(path.slice(dir.length + 1)))
  const common = isNvidia ? NVIDIA_COMMON.map((name) => `${dir}/${name}`).filter((path) => existsSync(path)) : []
  const host = spec.host ?? HostOptions.create()
  const devices = [...chosen, ...common].map((path) => ({ pathOnHost: path, pathInContainer: '', permissions: '' }))
  return { ...spec, host: { ...host, devices: [...host.devices, ...devices] } }
}
