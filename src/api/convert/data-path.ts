import { type DataPath, DataPathMode, type NodeDescription } from '#proto'
import { DATA_PATH_MODES, parseDataPathMtu, parseDataPathName } from '../../common/data-path.js'

/** Shoal's own fields of `swarm init`, of the swarm and of /info. */
export interface DataPathJson {
  DataPath?: string
  DataPathMTU?: number
}

/** What a request asks for; absent fields were not given. @throws invalid */
export function dataPathFrom(json: DataPathJson): Partial<DataPath> {
  const requested: Partial<DataPath> = {}
  if (json.DataPath)
    requested.mode =
      parseDataPathName(json.DataPath) === 'wireguard' ? DataPathMode.DATA_PATH_WIREGUARD : DataPathMode.DATA_PATH_VXLAN
  if (json.DataPathMTU) requested.mtu = parseDataPathMtu(json.DataPathMTU)
  return requested
}

/** Empty for the default data path, so that such a swarm looks like Docker's. */
export const dataPathJson = (path: DataPath | null): DataPathJson =>
  path ? { DataPath: DATA_PATH_MODES[path.mode], DataPathMTU: path.mtu } : {}

/** The same for a node's description. */
export const nodeDataPathJson = (node: NodeDescription | null): object =>
  node?.dataPath
    ? { ...dataPathJson(node.dataPath), DataPathAddr: node.dataPathAddress, BehindNAT: node.isBehindNat }
    : {}
