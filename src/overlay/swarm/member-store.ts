import { isDeepStrictEqual } from 'node:util'
import { type ClusterMember, type ClusterMembers, type DataPath, DataPathMode } from '#proto'
import { type Logger, newObjectId } from '../../common/index.js'
import { RecordStore } from '../record-store.js'

/** Up to this many members, every change rewrites the list. */
const SHORT_LIST_MAX = 32
/** An update of more members rewrites the list, since each record of a change needs its own fsync. */
const CHANGES_PER_UPDATE_MAX = 8
const LIST = 'members'
/** The list of a cluster with the WireGuard data path. An older daemon finds no peers, and so sends no clear text. */
const WIREGUARD_LIST = 'wireguard-members'
const CHANGE_PREFIX = 'member-'

export const NO_MEMBERS: ClusterMembers = { members: [], dataPathPort: 0, dataPath: null }

interface SavedList extends ClusterMembers {
  /** Changes of another generation do not apply. Older versions write none. */
  readonly generation?: string
}

interface SavedChange {
  readonly generation: string
  readonly nodeId: string
  /** Null if it was removed. */
  readonly member: ClusterMember | null
}

/** Persists the cluster's members: a list, and a record for each member that has changed since it was written. */
export class MemberStore {
  readonly #records: RecordStore<unknown>
  /** The same directory, for deletions that need not survive a power failure. */
  readonly #obsolete: RecordStore<unknown>
  #members = new Map<string, ClusterMember>()
  #dataPathPort = 0
  #dataPath: DataPath | null = null
  /** Null if the next update has to rewrite the list. */
  #generation: string | null = null
  readonly #changeIds = new Set<string>()

  constructor(dir: string, log: Logger) {
    this.#records = new RecordStore(dir, 'power', log)
    this.#obsolete = new RecordStore(dir, 'process', log)
  }

  /** `records`: those of the directory. */
  restore(records: ReadonlyMap<string, unknown>): ClusterMembers {
    const list = (records.get(WIREGUARD_LIST) ?? records.get(LIST) ?? NO_MEMBERS) as SavedList
    this.#members = byNodeId(list.members)
    this.#dataPathPort = list.dataPathPort
    this.#dataPath = list.dataPath ?? null // older versions write none
    this.#generation = list.generation ?? null
    this.#changeIds.clear()
    for (const [id, record] of records) {
      if (!id.startsWith(CHANGE_PREFIX)) continue
      this.#changeIds.add(id)
      const { generation, nodeId, member } = record as SavedChange
      if (generation !== this.#generation) continue
      if (member) this.#members.set(nodeId, member)
      else this.#members.delete(nodeId)
    }
    return { members: [...this.#members.values()], dataPathPort: this.#dataPathPort, dataPath: this.#dataPath }
  }

  async save(cluster: ClusterMembers): Promise<void> {
    const [before, after] = [this.#members, byNodeId(cluster.members)]
    const changed = [...new Set([...before.keys(), ...after.keys()])].filter(
      (id) => !isDeepStrictEqual(before.get(id), after.get(id)),
    )
    const isSamePath =
      cluster.dataPathPort === this.#dataPathPort && isDeepStrictEqual(cluster.dataPath, this.#dataPath)
    const generation = isSamePath ? this.#generation : null
    if (generation !== null && changed.length === 0) return
    this.#members = after
    this.#dataPathPort = cluster.dataPathPort
    this.#dataPath = cluster.dataPath
    // It stays null if a write fails.
    this.#generation = null
    const isSmallChange = changed.length <= CHANGES_PER_UPDATE_MAX && after.size > SHORT_LIST_MAX
    if (generation === null || !isSmallChange || this.#changeIds.size >= after.size) return this.#saveList(cluster)
    for (const nodeId of changed) {
      const change: SavedChange = { generation, nodeId, member: after.get(nodeId) ?? null }
      this.#changeIds.add(CHANGE_PREFIX + nodeId)
      await this.#records.put(CHANGE_PREFIX + nodeId, change)
    }
    this.#generation = generation
  }

  async #saveList(cluster: ClusterMembers): Promise<void> {
    const generation = newObjectId()
    const name = cluster.dataPath?.mode === DataPathMode.DATA_PATH_WIREGUARD ? WIREGUARD_LIST : LIST
    await this.#records.put(name, { ...cluster, generation } satisfies SavedList)
    for (const id of this.#changeIds) await this.#obsolete.delete(id)
    this.#changeIds.clear()
    this.#generation = generation
  }
}

const byNodeId = (members: readonly ClusterMember[]): Map<string, ClusterMember> =>
  new Map(members.map((m) => [m.nodeId, m]))
