import { type AddressInfo, createServer, type Socket } from 'node:net'
import test from 'ava'
import { listenGrpc } from '../../../src/common/grpc/index.js'
import { systemClock } from '../../../src/common/index.js'
import { createCaClient, createRoot } from '../../../src/manager/ca/index.js'
import { callManagers } from '../../../src/worker/images/manager-client.js'

test('a manager that takes a connection and says nothing does not hold up the next one', async (t) => {
  const root = await createRoot(systemClock.now())
  const ca = createCaClient({ clock: systemClock })
  const identity = await ca.issueFirst(root, { clusterId: 'c', nodeId: 'n', expiryMs: 3_600_000 })
  const sockets: Socket[] = []
  const silent = createServer((socket) => sockets.push(socket)).listen(0, '127.0.0.1')
  await new Promise((resolve) => silent.once('listening', resolve))
  const manager = await listenGrpc({ host: '127.0.0.1', port: 0, identity, register: () => {} })
  const off = `127.0.0.1:${(silent.address() as AddressInfo).port}`
  const on = `127.0.0.1:${manager.port}`
  const place = { nodeId: 'n', identity, listenHost: '127.0.0.1', managers: [off, on] }
  const asked: string[] = []
  await callManagers(place, async (client) => void asked.push(client.getChannel().getTarget()))
  t.deepEqual(
    asked.map((target) => target.replace(/^dns:/, '')),
    [on],
  )
  await manager.close(0)
  silent.close()
  for (const socket of sockets) socket.destroy()
})
