/** Maps requests for GPUs to CDI devices, whose class is "gpu" by convention. Pure. */
import { invalid, isCdiName } from '../../common/index.js'
import type { DeviceRequest } from '../api-types.js'

/** The device that stands for all GPUs of a kind. */
const ALL = 'all'
/** The kinds that the names of drivers mean, in the order of preference. */
export const GPU_KINDS = { nvidia: 'nvidia.com/gpu', amd: 'amd.com/gpu' } as const

const kindOf = (name: string): string => name.slice(0, name.indexOf('='))
const deviceOf = (name: string): string => name.slice(name.indexOf('=') + 1)

/** The kind of this host's GPUs, of one vendor if that is given; null if the CDI devices include none. */
export function gpuKind(names: readonly string[], vendor: keyof typeof GPU_KINDS | null): string | null {
  const kinds = names
    .map(kindOf)
    .filter((kind) => kind.endsWith('/gpu'))
    .sort()
  const preferred = vendor ? [GPU_KINDS[vendor]] : [...Object.values(GPU_KINDS), ...kinds]
  return preferred.find((kind) => kinds.includes(kind)) ?? null
}

/** One name for each GPU of the kind. Spec files list a GPU by its index, and again by its UUID. */
export function singleGpus(names: readonly string[], kind: string): string[] {
  const all = names.filter((name) => kindOf(name) === kind && deviceOf(name) !== ALL)
  const indexed = all.filter((name) => /^\d+(:\d+)?$/.test(deviceOf(name)))
  return (indexed.length > 0 ? indexed : all).sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
}

/** The CDI devices for a request. @throws invalid `notEnoughGpus` */
export function requestedGpus({ Count, DeviceIDs }: DeviceRequest, names: readonly string[], kind: string): string[] {
  if (DeviceIDs?.length) return DeviceIDs.map((id) => (isCdiName(id) ? id : `${kind}=${id}`))
  const count = Count ?? 0
  const single = singleGpus(names, kind)
  if (count < 0) return names.includes(`${kind}=${ALL}`) ? [`${kind}=${ALL}`] : single
  if (count > single.length)
    throw invalid('notEnoughGpus', `${count} GPUs were requested, but this host has ${single.length} of kind ${kind}`)
  return single.slice(0, Number(count))
}
