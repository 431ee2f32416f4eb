import { invalid } from '../../common/index.js'
import type { CreateContainerBody, HostConfig } from '../../engine/index.js'
import { multipleEndpointsMessage } from '../../engine/index.js'
import { atLeast } from '../streams.js'
import { unknownFieldWarnings } from '../unknown-fields.js'
import { CREATE_BODY, HOST_CONFIG } from './container-shape.js'

type Fields = Record<string, unknown>

/** Of the fields beside a HostConfig, these are used if it does not have them itself. */
const LEGACY_TOP_LEVEL_FIELDS = ['Memory', 'MemorySwap', 'CpuShares', 'CpusetCpus', 'VolumeDriver']

/**
 * Brings a request to create a container from an older API version to the present form. What belonged elsewhere then is
 * moved. What that version did not have yet is removed, as by dockerd, so that a field which happens to be there gets
 * no new meaning. @throws invalid `manyEndpoints` before 1.44
 */
export function createBodyOf(body: CreateContainerBody, apiVersion: string): CreateContainerBody {
  const { Healthcheck, HostConfig, NetworkingConfig, Cpuset, ...others } = body as CreateContainerBody & Fields
  const isOfHost = ([field]: [string, unknown]): boolean => Object.hasOwn(HOST_CONFIG, field)
  const config = Object.fromEntries(Object.entries(others).filter((f) => !isOfHost(f)))
  const topLevel = Object.fromEntries(Object.entries(others).filter((f) => isOfHost(f) && f[1] != null))

  const endpoints = Object.keys(NetworkingConfig?.EndpointsConfig ?? {})
  if (!atLeast(apiVersion, '1.44') && endpoints.length > 1)
    throw invalid('manyEndpoints', multipleEndpointsMessage(endpoints))
  const host = hostConfigOf(HostConfig, topLevel, Cpuset)
  if (host && !atLeast(apiVersion, '1.43')) delete host.Annotations
  if (host && !atLeast(apiVersion, '1.42')) delete host.ConsoleSize
  if (host && !atLeast(apiVersion, '1.41')) host.CgroupnsMode = 'host'
  if (host && !atLeast(apiVersion, '1.40')) host.IpcMode ||= 'shareable'
  return {
    ...config,
    ...(Healthcheck
      ? { Healthcheck: atLeast(apiVersion, '1.44') ? Healthcheck : { ...Healthcheck, StartInterval: 0 } }
      : {}),
    ...(host ? { HostConfig: host } : {}),
    ...(NetworkingConfig ? { NetworkingConfig } : {}),
  }
}

/** Warnings about the body of a creation as the client sent it. */
export function createWarnings(body: CreateContainerBody, apiVersion: string): string[] {
  const bindings = Object.entries(atLeast(apiVersion, '1.52') ? (body.HostConfig?.PortBindings ?? {}) : {})
  const unbound = bindings.filter(([, list]) => !list?.length).map(([port]) => port)
  return [
    ...unknownFieldWarnings(body, CREATE_BODY),
    ...(unbound.length > 0
      ? [
          `An empty list of port bindings is deprecated: ${unbound.join(', ')} will be published on any free port; ask for that with [{"HostPort": ""}]`,
        ]
      : []),
  ]
}

function hostConfigOf(given: HostConfig | null | undefined, topLevel: Fields, cpuset: unknown): HostConfig | null {
  if (!given && !cpuset && Object.keys(topLevel).length === 0) return null
  const host: Fields = given ? { ...given } : topLevel
  if (given) for (const field of LEGACY_TOP_LEVEL_FIELDS) host[field] ||= topLevel[field]
  host.CpusetCpus ||= cpuset
  for (const field of ['CapAdd', 'CapDrop']) if (typeof host[field] === 'string') host[field] = [host[field]]
  return Object.fromEntries(Object.entries(host).filter(([, v]) => v !== undefined)) as HostConfig
}
