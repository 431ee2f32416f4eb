// The data path of a swarm that this node creates, continues or restores.
import { DataPath, DataPathMode } from '#proto'
import { conflict } from '../common/index.js'
import {
  DATA_PATH_MODES,
  defaultDataPathFor,
  defaultWireGuardMtu,
  INSTALL_WIREGUARD,
} from '../common/rules/data-path.js'
import type { NetworkService } from '../overlay/index.js'

/**
 * The data path of a new swarm whose first node has this data path address. Null for VXLAN without an MTU.
 * @throws conflict `noWireGuard`
 */
export async function newDataPath(
  requested: Partial<DataPath>,
  address: string,
  networks: Pick<NetworkService, 'hasWireGuard' | 'linkMtu'>,
): Promise<DataPath | null> {
  const { mtu = 0 } = requested
  const name = requested.mode === undefined ? defaultDataPathFor([address]) : DATA_PATH_MODES[requested.mode]
  if (name !== 'wireguard') return mtu === 0 ? null : { mode: DataPathMode.DATA_PATH_VXLAN, mtu }
  if (requested.mode === undefined && !(await networks.hasWireGuard()))
    throw conflict(
      'noWireGuard',
      `${address} is a public address, and this host has no WireGuard to encrypt the traffic between containers: ${INSTALL_WIREGUARD}. To accept clear text instead, run "shoal swarm init --data-path vxlan"`,
    )
  const mode = DataPathMode.DATA_PATH_WIREGUARD
  const path = { mode, mtu: mtu || defaultWireGuardMtu([await networks.linkMtu(address)]) }
  await checkHost(path, networks)
  return path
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
