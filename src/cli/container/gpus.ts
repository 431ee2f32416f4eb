import { commaFields } from '../../common/comma-fields.js'
import { Exit, pairs } from '../command.js'

/** An element of HostConfig.DeviceRequests. */
export interface GpuRequest {
  Driver: string
  Count: number
  DeviceIDs?: string[]
  Capabilities: string[][]
  Options: Record<string, string>
}

/** Parses --gpus: "all", "2", "device=0", "\"device=0,1\"" or "count=2,capabilities=utility". The default count is 1. */
export function gpuRequest(text: string): GpuRequest {
  const refuse = (why: string): never => {
    throw new Exit(125, `invalid argument "${text}" for "--gpus" flag: ${why}`)
  }
  const countOf = (value: string): number =>
    value === 'all'
      ? -1
      : /^-?\d+$/.test(value)
        ? Number(value)
        : refuse(`invalid count (${value}): use "all" or an integer`)
  const request: GpuRequest = { Driver: '', Count: 0, Capabilities: [['gpu']], Options: {} }
  const seen = new Set<string>()
  for (const field of commaFields(text)) {
    const [key = '', value = ''] = field.includes('=') ? field.split(/=(.*)/s) : ['count', field]
    if (seen.has(key)) refuse(`'${key}' can be given only once`)
    seen.add(key)
    if (key === 'device') request.DeviceIDs = value.split(',')
    else if (key === 'count') request.Count = countOf(value)
    else if (key === 'driver') request.Driver = value
    else if (key === 'capabilities') request.Capabilities = [['gpu', ...value.split(',').filter((c) => c !== 'gpu')]]
    else if (key === 'options') request.Options = pairs(commaFields(value))
    else refuse(`unexpected key '${key}' in '${field}'`)
  }
  if (seen.has('count') && seen.has('device'))
    refuse(`give a count or devices; a list of devices needs quotes: '"device=0,1"'`)
  return seen.has('count') || seen.has('device') ? request : { ...request, Count: 1 }
}
