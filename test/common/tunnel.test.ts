// Tunnels that a manager joins, over real gRPC on the loopback interface.
import { once } from 'node:events'
import { promisify } from 'node:util'
import * as grpc from '@grpc/grpc-js'
import test, { type ExecutionContext } from 'ava'
import { Reach, ReachFrame } from '#proto'
import { openTunnel, serviceDefinition, Tunnel } from '../../src/common/grpc/index.js'

const CHUNK = Buffer.alloc(16 * 1024, 1)

/** Returns the caller's end and the node's end of two joined tunnels. */
async function joined(t: ExecutionContext) {
  const server = new grpc.Server()
  const port = await promisify(server.bindAsync.bind(server))('127.0.0.1:0', grpc.ServerCredentials.createInsecure())
  const client = new grpc.Client(`127.0.0.1:${port}`, grpc.credentials.createInsecure(), {
    'grpc.enable_http_proxy': 0,
  })
  t.teardown(() => {
    client.close()
    server.forceShutdown()
  })
  const accepted: Tunnel[] = []
  const Open = (call: grpc.ServerDuplexStream<ReachFrame, ReachFrame>): void => {
    call.once('data', () => {
      call.write(ReachFrame.create())
      accepted.push(new Tunnel(call))
    })
  }
  server.addService(serviceDefinition(Reach) as grpc.ServiceDefinition, { Open })
  const [caller, node] = [await openTunnel(client, {}), await openTunnel(client, {})]
  accepted[0]!.join(accepted[1]!)
  return { caller, node, manager: accepted[1]!, roundTrip: () => openTunnel(client, {}) }
}

const closed = (tunnel: Tunnel): Promise<unknown> => new Promise((resolve) => tunnel.once('close', resolve))

test('a caller that reads late gets all that the node has sent before it closed', async (t) => {
  const { caller, node, manager, roundTrip } = await joined(t)
  for (let i = 0; i < 8; i++) node.write(CHUNK)
  node.destroySoon()
  await Promise.all([closed(node), closed(manager)])
  // Whatever the manager has sent has arrived by then.
  await roundTrip()
  let bytes = 0
  caller.on('data', (chunk: Buffer) => (bytes += chunk.length))
  if (!caller.closed) await closed(caller)
  t.deepEqual([bytes, caller.errored], [8 * CHUNK.length, null])
})

test('each direction ends by itself', async (t) => {
  const { caller, node } = await joined(t)
  caller.end('request')
  await once(node.resume(), 'end')
  node.end('response')
  t.is(String(Buffer.concat(await caller.toArray())), 'response')
})

test('a caller that leaves breaks the tunnel of the node, also after it has ended its input', async (t) => {
  const { caller, node } = await joined(t)
  caller.end()
  await once(node.resume(), 'end')
  caller.destroy()
  await closed(node)
  t.false(node.writableEnded)
})
