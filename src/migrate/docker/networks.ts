import { join } from 'node:path'
import type { NetworkSource, PoolSource, Skipped } from '../contract.js'
import { parseJsonObject, readBolt, stringMap } from '../files.js'

const PREFIX = 'docker/network/v1.0/network/'
/** libkv writes the number of the last change before each value. */
const INDEX_BYTES = 8
/** The networks that every engine creates itself. */
const PREDEFINED = ['bridge', 'host', 'none', 'docker_gwbridge']

interface Ipam {
  readonly PreferredPool?: string
  readonly SubPool?: string
  readonly Gateway?: string
  readonly AuxAddresses?: unknown
}

/** The networks that were found, and what cannot be migrated. */
export interface FoundNetworks {
  readonly networks: NetworkSource[]
  readonly left: Skipped[]
  /** The id of the network "none", which every data root has from the beginning. */
  readonly noneId: string
}

/**
 * Reads libnetwork's store of this host's networks. Those of a swarm are either missing there or have another scope
 * than "local".
 */
export async function readNetworks(root: string): Promise<FoundNetworks> {
  const path = join(root, 'network', 'files', 'local-kv.db')
  const networks: NetworkSource[] = []
  const left: Skipped[] = []
  let noneId = ''
  const records: (readonly [string, Buffer])[] = []
  try {
    records.push(...((await readBolt(path))?.bucket('libnetwork')?.values() ?? []))
  } catch (e) {
    left.push({ kind: 'networks', name: 'all', reason: (e as Error).message })
  }
  for (const [key, value] of records) {
    if (!key.startsWith(PREFIX)) continue
    const id = key.slice(PREFIX.length).replace(/\/$/, '')
    try {
      const record = parseJsonObject(value.subarray(INDEX_BYTES), `the record of network ${id}`)
      if (record.name === 'none') noneId = id
      if (record.scope !== 'local' || record.inDelete === true || PREDEFINED.includes(String(record.name))) continue
      const { network, reason } = networkOf(id, record)
      if (reason) left.push({ kind: 'networks', name: network.name, reason })
      else networks.push(network)
    } catch (e) {
      left.push({ kind: 'networks', name: id.slice(0, 12), reason: (e as Error).message })
    }
  }
  return { networks, left, noneId }
}

function networkOf(id: string, r: Record<string, unknown>): { network: NetworkSource; reason: string | null } {
  const generic = (r.generic ?? {}) as Record<string, unknown>
  const network = {
    id,
    name: String(r.name),
    driver: String(r.networkType),
    internal: r.internal === true,
    attachable: r.attachable === true,
    ipv6: r.enableIPv6 === true,
    configOnly: r.configOnly === true,
    configFrom: String(r.configFrom ?? ''),
    options: stringMap(generic['com.docker.network.generic']) ?? {},
    labels: stringMap(r.labels) ?? {},
    ipam: {
      driver: String(r.ipamType ?? '') || 'default',
      options: stringMap(r.ipamOptions) ?? {},
      pools: [...poolsOf(r.ipamV4Config, r.ipamV4Info), ...(r.enableIPv6 ? poolsOf(r.ipamV6Config, r.ipamV6Info) : [])],
    },
  }
  return { network, reason: r.enableIPv4 === false ? 'it has no IPv4, which every network has here' : null }
}

/** The subnets that the user asked for, and those that the network got. Both are JSON texts within the record. */
function poolsOf(config: unknown, info: unknown): PoolSource[] {
  const asked = listOf<Ipam>(config)
  const got = listOf<{ IPAMData?: string }>(info).map(
    (i) => JSON.parse(i.IPAMData || '{}') as { Pool?: string; Gateway?: string },
  )
  return Array.from({ length: Math.max(asked.length, got.length) }, (_, i) => ({
    subnet: asked[i]?.PreferredPool || got[i]?.Pool || '',
    range: asked[i]?.SubPool ?? '',
    gateway: asked[i]?.Gateway || (got[i]?.Gateway ?? '').split('/')[0]!,
    reserved: stringMap(asked[i]?.AuxAddresses) ?? {},
    isAutomatic: !asked[i]?.PreferredPool,
  })).filter((p) => p.subnet !== '')
}

const listOf = <T>(text: unknown): T[] =>
  (typeof text === 'string' && text !== '' ? (JSON.parse(text) as T[] | null) : null) ?? []
