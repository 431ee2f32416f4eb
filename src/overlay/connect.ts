import { once } from 'node:events'
import { isIPv6, Socket, type SocketConstructorOpts } from 'node:net'
import { loadNetNative } from './native.js'

const CONNECT_TIMEOUT_MS = 5000

/** Opens a TCP connection from inside the network namespace at the path `netns`. `address` is an IP address. */
export async function connectInNamespace(netns: string, address: string, port: number): Promise<Socket> {
  const fd = await loadNetNative().netSocket(netns, {
    protocol: 'tcp',
    address: isIPv6(address) ? '::' : '0.0.0.0',
    port: 0,
  })
  // Without `manualStart`, Node.js reads from the descriptor before it is connected.
  const socket = new Socket({ fd, allowHalfOpen: true, manualStart: true } as SocketConstructorOpts)
  try {
    await once(socket.connect(port, address), 'connect', { signal: AbortSignal.timeout(CONNECT_TIMEOUT_MS) })
    return socket.setNoDelay(true)
  } catch (error) {
    socket.destroy()
    throw error
  }
}
