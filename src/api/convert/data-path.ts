import { type DataPath, DataPathMode, type NodeDescription } from '#proto'
import type { DataPathJson, NodeDataPathJson } from '../../common/api/node.js'
import { DATA_PATH_MODES, parseDataPathMtu, parseDataPathName } from '../../common/rules/data-path.js'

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
export const nodeDataPathJson = (node: NodeDescription | null): NodeDataPathJson =>
  node?.dataPath
    ? { ...dataPathJson(node.dataPath), DataPathAddr: node.dataPathAddress, BehindNAT: node.isBehindNat }
    : {}
