// What API 1.53 to 1.55 add, and requests of those versions that go to an older node.
import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import test from 'ava'
import { notFound } from '../../src/common/index.js'
import { ask, message, serve } from './serve.js'

test('an empty list of device limits reaches the engine only with version 1.55 in the path', async (t) => {
  const updates: object[] = []
  const update = async (_: string, body: object): Promise<object> => {
    updates.push(body)
    return { warnings: [] }
  }
  const socket = await serve(t, { containers: { update, get: () => ({ hostConfig: {} }) } })
  for (const prefix of ['', '/v1.54', '/v1.55'])
    await ask(socket, 'POST', `${prefix}/containers/c/update`, { BlkioDeviceReadBps: [] })
  t.deepEqual(updates, [{}, {}, { BlkioDeviceReadBps: [] }])
})

test('disk usage keeps its older fields without a version, and after 1.52', async (t) => {
  const socket = await serve(t, { images: { usage: async () => ({ layersBytes: 3 }) } })
  for (const prefix of ['', '/v1.52', '/v1.55']) {
    const { text } = await ask(socket, 'GET', `${prefix}/system/df?type=image&type=volume&type=container`)
    t.is(
      Object.keys(JSON.parse(text)).join(' '),
      'LayersSize Images ImageUsage Containers ContainerUsage Volumes VolumeUsage',
    )
  }
})

test("identities and attestations of images are answered as by dockerd without containerd's image store", async (t) => {
  const socket = await serve(t, { images: { get: async () => ({}) } })
  t.is((await ask(socket, 'GET', '/v1.54/images/json?identity=1')).status, 400)
  t.is((await ask(socket, 'GET', '/v1.54/images/json?identity=1&manifests=1')).status, 200)
  t.is((await ask(socket, 'GET', '/v1.55/images/a/attestations')).status, 501)
})

test('a forwarded request has no version that a node with API 1.50 refuses', async (t) => {
  const node = createServer((request, response) => response.end(request.url))
  await once(node.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => node.close().closeAllConnections())
  const proxy = {
    task: () => ({ nodeId: 'older', containerId: 'c' }),
    connect: async () => connect((node.address() as AddressInfo).port, '127.0.0.1'),
  }
  const get = (): never => {
    throw notFound('noSuchContainer', 'No such container')
  }
  const socket = await serve(t, { containers: { get }, cluster: { nodeProxy: () => proxy } })
  for (const [given, sent] of Object.entries({
    '': '',
    '/v1.55': '',
    '/v1.52': '',
    '/v1.51': '/v1.50',
    '/v1.41': '/v1.41',
  }))
    t.is((await ask(socket, 'GET', `${given}/containers/web.1/logs`)).text, `${sent}/containers/c/logs`)
  t.regex(
    message(await ask(socket, 'GET', '/v1.54/containers/web.1/logs?format=json')),
    /^unsupported log format "json"/,
  )
})
