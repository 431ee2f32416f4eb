// The test of a host's tunnel before it joins a swarm with the WireGuard data path.
import { conflict } from '../../common/index.js'
import { wireGuardPort } from '../../common/rules/data-path.js'
import type { OverlayContext } from '../context.js'
import type { KeyExchange } from '../contract.js'
import { linkAlias } from '../drivers/link-alias.js'
import { syncDevice, type WireGuardDevice } from './wireguard-device.js'
import { generateKey, tunnelConfig, withJoiningPeers } from './wireguard-keys.js'
import type { WireGuardLinks } from './wireguard-links.js'

/** WireGuard repeats a handshake every 5 s, so this is time for three, in ms. */
const HANDSHAKE_TIMEOUT_MS = 15_000
const POLL_MS = 20

/**
 * Waits for a handshake with a manager, on the data path's port and with a temporary key. The interface `name` exists
 * only meanwhile. @throws conflict `noHandshake` or `tunnelPort`
 */
export async function checkHandshake(
  ctx: Pick<OverlayContext, 'native' | 'clock' | 'options'>,
  links: Pick<WireGuardLinks, 'ensure' | 'delete'>,
  name: string,
  exchangeKeys: KeyExchange,
): Promise<void> {
  const key = generateKey()
  const manager = await exchangeKeys(key.public)
  const port = wireGuardPort(manager.dataPathPort)
  try {
    const device = await links.ensure(name)
    try {
      await syncDevice(device, withJoiningPeers(tunnelConfig(0, key, [], manager.dataPathPort), [manager]))
      await ctx.native.netLink(null, [{ op: 'linkSet', name, up: true, alias: linkAlias(ctx, 'tunnel') }])
    } catch (caught) {
      const message = `cannot listen on ${port}/udp for WireGuard (${(caught as Error).message}): stop the program that has this port`
      throw conflict('tunnelPort', message, { port })
    }
    if (await waitForHandshake(ctx, device)) return
    throw conflict(
      'noHandshake',
      `no WireGuard handshake with the manager at ${manager.dataPathAddress}, so this node has not joined: this swarm encrypts container traffic, and uses ${port}/udp instead of ${manager.dataPathPort}/udp. Open ${port}/udp between all hosts, and join again`,
      { port },
    )
  } finally {
    await links.delete(name)
  }
}

async function waitForHandshake({ clock }: Pick<OverlayContext, 'clock'>, device: WireGuardDevice): Promise<boolean> {
  const deadlineMs = clock.monotonic() + HANDSHAKE_TIMEOUT_MS
  while (!(await device.read()).peers.some(({ hasHandshake }) => hasHandshake)) {
    if (clock.monotonic() >= deadlineMs) return false
    await clock.sleep(POLL_MS)
  }
  return true
}
