// The copy of a package to a mock node that loses its connection or refuses the file.
import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { Readable } from 'node:stream'
import test from 'ava'
import Fastify from 'fastify'
import type { ApiModules } from '../../src/api/index.js'
import { registerPackages } from '../../src/api/routes/packages.js'
import { nullLogger } from '../../src/common/index.js'

for (const { title, drops, status, attempts, result } of [
  { title: 'a copy is repeated after a lost connection', drops: 2, status: 200, attempts: 3, result: /"Digest"/ },
  {
    title: 'a copy fails after four lost connections',
    drops: 9,
    status: 200,
    attempts: 4,
    result: /w1: the node did not answer/,
  },
  { title: 'a copy that the node refuses is not repeated', drops: 0, status: 503, attempts: 1, result: /w1: full/ },
])
  test(title, async (t) => {
    let uploads = 0
    const node = createServer((request, response) => {
      if (request.method === 'GET') response.writeHead(404).end('{}')
      else if (++uploads <= drops) request.socket.destroy()
      else response.writeHead(status).end('{"message":"full"}')
    })
    await once(node.listen(0, '127.0.0.1'), 'listening')
    t.teardown(() => node.close())
    const proxy = {
      nodes: () => [{ nodeId: 'n1', hostname: 'w1' }],
      connect: async () => connect((node.address() as AddressInfo).port, '127.0.0.1'),
    }
    const app = Fastify()
    registerPackages(app, {
      cluster: { control() {}, nodeProxy: () => proxy },
      packageUploads: { inspect: async () => ({ Digest: 'sha256:a', Size: 3 }), read: () => Readable.from(['deb']) },
      clock: { async sleep() {} },
      logger: nullLogger,
    } as unknown as ApiModules)
    const { body } = await app.inject({ method: 'POST', url: '/shoal/swarm/packages/sha256:a/copy?node=n1' })
    t.regex(body, result)
    t.is(uploads, attempts)
  })
