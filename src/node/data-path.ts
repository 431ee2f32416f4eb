// The data path of a swarm that this node creates, continues or restores.
import { DataPath, DataPathMode } from '#proto'
import { conflict } from '../common/index.js'
import { DATA_PATH_MODES, DEFAULT_PATH_MTU, INSTALL_WIREGUARD } from '../common/rules/data-path.js'
import type { NetworkService } from '../overlay/index.js'

/** The data path of a new swarm. Null for the default, which nodes of all versions support. */
export function newDataPath(requested: Partial<DataPath> = {}): DataPath | null {
  const { mode, mtu } = DataPath.create(requested)
  if (mode === DataPathMode.DATA_PATH_WIREGUARD) return { mode, mtu: mtu || DEFAULT_PATH_MTU }
  return mtu === 0 ? null : { mode, mtu }
}

/** @throws conflict `noWireGuard` if this host cannot be a node of a swarm with that data path */
export async function checkHost(path: DataPath | null, networks: Pick<NetworkService, 'hasWireGuard'>): Promise<void> {
  if (path?.mode === DataPathMode.DATA_PATH_WIREGUARD && !(await networks.hasWireGuard()))
    throw conflict(
      'noWireGuard',
      `a swarm with --data-path wireguard needs WireGuard, which this host does not have: ${INSTALL_WIREGUARD}`,
    )
}

/** @throws conflict `dataPathFixed` if the request differs from what the swarm has */
export function checkUnchanged(current: DataPath | null, requested: Partial<DataPath>): void {
  const { mode, mtu } = DataPath.create(current ?? {})
  if ((requested.mode ?? mode) === mode && (requested.mtu ?? mtu) === mtu) return
  const has = `${DATA_PATH_MODES[mode]}${mtu > 0 ? ` with MTU ${mtu}` : ''}`
  throw conflict(
    'dataPathFixed',
    `the data path of this swarm is ${has}, and cannot be changed: leave out --data-path and --data-path-mtu, or create a new swarm`,
  )
}
