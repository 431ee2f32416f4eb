// The address of this host that leads to another one.
import { createSocket } from 'node:dgram'
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import type { HostPort } from '../common/host-port.js'

/**
 * The source address of the kernel's route to the host. Of a name's addresses, those of IPv4 come first. Only the name's
 * lookup sends packets. @throws the error of the lookup or of the route, such as ENETUNREACH
 */
export async function sourceAddressTo({ host, port }: HostPort): Promise<string> {
  let failure: unknown
  for (const { address, family } of await lookup(host, { all: true, order: 'ipv4first' })) {
    const socket = createSocket(family === 6 ? 'udp6' : 'udp4')
    try {
      socket.connect(port, address)
      await once(socket, 'connect')
      return socket.address().address
    } catch (e) {
      failure ??= e
    } finally {
      socket.close()
    }
  }
  throw failure
}
