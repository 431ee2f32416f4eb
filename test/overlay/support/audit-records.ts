// What a daemon has on record of its host's networks.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ClusterMembers } from '#proto'
import type { NetworkRecord } from '../../../src/overlay/index.js'
import type { SandboxRecord } from '../../../src/overlay/sandbox/sandbox-state.js'
import { isNodeLocal, type NetworkState, recordOf } from '../../../src/overlay/swarm/network-state.js'
import { replayJournal } from '../../../src/overlay/swarm/network-store.js'

/** A host of a lab, seen from outside. */
export interface Place {
  /** Path of its network namespace. */
  readonly netns: string
  /** `<data-root>/network` and `<exec-root>/network`. */
  readonly root: string
  readonly runDir: string
}

/** All that is on record there. */
export interface Records {
  readonly place: Place
  readonly local: readonly NetworkRecord[]
  readonly cluster: readonly NetworkState[]
  readonly sandboxes: readonly SandboxRecord[]
  readonly nodeId: string
  readonly members: ClusterMembers
  /** Families in which the host forwards only for its containers' sake. */
  readonly closed: readonly ('ipv4' | 'ipv6')[]
  networkOf(id: string): NetworkRecord | null
}

function all<T>(dir: string): T[] {
  const files = existsSync(dir) ? readdirSync(dir).filter((f) => f.endsWith('.json')) : []
  return files.map((f) => JSON.parse(readFileSync(join(dir, f), 'utf8')) as T)
}

function fact<T>(file: string, otherwise: T): T {
  return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as T) : otherwise
}

export function recordsOf(place: Place): Records {
  const { root, runDir } = place
  const local = all<NetworkRecord>(join(root, 'local'))
  const changes = (id: string): string => {
    const file = join(root, 'cluster', 'changes', `${id}.jsonl`)
    return existsSync(file) ? readFileSync(file, 'utf8') : ''
  }
  const cluster = all<{ state: NetworkState }>(join(root, 'cluster', 'networks'))
    .map(({ state }) => replayJournal(state, changes(state.network.id)))
    .filter((s) => !isNodeLocal(recordOf(s)))
  const byId = new Map([...local, ...cluster.map(recordOf)].map((n) => [n.id, n]))
  return {
    place,
    local,
    cluster,
    sandboxes: all<SandboxRecord>(join(runDir, 'sandboxes')),
    nodeId: fact(join(root, 'cluster', 'node', 'self.json'), { nodeId: '' }).nodeId,
    members: fact<ClusterMembers>(join(root, 'cluster', 'node', 'members.json'), {
      members: [],
      dataPathPort: 0,
      dataPath: null,
    }),
    closed: fact<{ closed: Records['closed'] }>(join(runDir, 'forwarding', 'host.json'), { closed: [] }).closed,
    networkOf: (id) => byId.get(id) ?? null,
  }
}
