// Pushing to registries of every make.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { readBody, Transport } from '../../src/runtime/registry/transport.js'
import { readChunk } from '../../src/runtime/registry/upload.js'
import { type Habits, type MockRegistry, startMockRegistry } from '../support/mock-registry.js'
import { type Host, importTar, newHost, noise, recorder, statuses, tarOf, temporaryDirectory } from './image-kit.js'

const MIB = 1 << 20
const JOE = { username: 'joe', password: 'secret' }

/** An image of one layer of 3 MiB that does not compress, pushed in pieces of 1 MiB where it must be. */
async function push(
  t: ExecutionContext,
  habits: Habits,
  name = 'big',
): Promise<{ registry: MockRegistry; host: Host }> {
  const registry = await startMockRegistry(t, habits)
  const host = await newHost(t, { uploadChunkBytes: MIB })
  await importTar(host, tarOf([{ name: 'data', data: noise(3 * MIB) }]), `${registry.host}/${name}`)
  await host.images.push(`${registry.host}/${name}`, { auth: JOE })
  const fresh = await newHost(t)
  const image = await fresh.images.pull(`${registry.host}/${name}`, { auth: JOE })
  t.is(image.id, (await host.images.get(`${registry.host}/${name}`)).id)
  return { registry, host }
}
/** Of the layer. The configuration is small, and goes with its PUT. */
const sent = (r: MockRegistry): string[] =>
  r.log.filter((l) => l.startsWith('PATCH')).map((l) => l.split(' ')[2] ?? 'whole')
const puts = (r: MockRegistry): number => r.log.filter((l) => /^PUT \S+\/blobs\//.test(l)).length

test('a layer of any size goes in one PATCH without a range, which all registries take', async (t) => {
  for (const pieces of ['refused', 'dropped', 1000] as const)
    t.deepEqual(sent((await push(t, { pieces })).registry), ['whole'])
})

test('a body of unknown length that is refused is sent with its length', async (t) => {
  t.is(sent((await push(t, { needsLength: true })).registry).length, 2)
})

test('a proxy that takes no large bodies gets pieces', async (t) => {
  const { registry } = await push(t, { bodyBytesMax: 2 * MIB })
  const ranges = sent(registry).filter((r) => r !== 'whole')
  t.is(ranges[0], `0-${MIB - 1}`)
  t.is(ranges.length, 4)
})

test('where neither the whole nor pieces are taken the first refusal is reported', async (t) => {
  await t.throwsAsync(push(t, { bodyBytesMax: 2 * MIB, pieces: 'refused' }), { message: /413/ })
})

test('an upload that breaks goes on where the registry has it, and starts anew where that is not taken', async (t) => {
  for (const pieces of [undefined, 'refused', 'dropped'] as const) {
    let isCut = false
    const { registry } = await push(t, {
      ...(pieces && { pieces }),
      before: ({ request, response, registry }) => {
        if (request.method !== 'PATCH' || isCut || request.headers['content-range']) return false
        isCut = true
        // It keeps the first MiB: what an upload under way has is asked by GET.
        let got = 0
        const parts: Buffer[] = []
        request.on('data', (c: Buffer) => {
          parts.push(c)
          got += c.length
          if (got < MIB || response.destroyed) return
          registry.keep(request.url!, Buffer.concat(parts))
          response.destroy()
        })
        return true
      },
    })
    const ranges = sent(registry)
    t.regex(ranges.find((r) => r !== 'whole')!, /^\d{7}-\d+$/, `${pieces}`)
    t.is(ranges.filter((r) => r === 'whole').length, pieces ? 2 : 1, `${pieces}`)
  }
})

test('a layer whose last answer is lost is not sent again when it arrived', async (t) => {
  let lost = 0
  const { registry } = await push(t, {
    before: ({ request, response, url, registry }) => {
      if (request.method !== 'PUT' || request.headers['content-length'] !== '0' || lost > 0) return false
      lost++
      registry.commit(url)
      response.writeHead(504).end('<h1>504 Gateway Time-out</h1>')
      return true
    },
  })
  t.is(lost, 1)
  t.deepEqual(sent(registry), ['whole'])
})

test('the last answer of a layer is waited for while other answers are given up for their silence', async (t) => {
  // Long enough for the other answers, on a busy machine too.
  const idleTimeoutMs = 1500
  let held = 0
  const registry = await startMockRegistry(t, {
    before: async ({ request, response, url, registry }) => {
      if (url.pathname === '/v2/silent') {
        response.writeHead(200, { 'content-length': 2 }).write('x')
        return true
      }
      if (request.method !== 'PUT' || !url.pathname.includes('/uploads/')) return false
      held++
      const options = { insecureRegistries: [], certsDirs: [], idleTimeoutMs, now: () => 0 }
      const transport = new Transport(`http://${registry.host}`, undefined, options)
      const silent = await transport.send({ method: 'GET', path: '/v2/silent', expect: [200], scope: '' })
      await t.throwsAsync(readBody(silent.body, 2), { code: 'UND_ERR_BODY_TIMEOUT' })
      await transport.close()
      return false
    },
  })
  const host = await newHost(t, { idleTimeoutMs, attemptsMax: 1 })
  await importTar(host, tarOf([{ name: 'data', data: noise(MIB + 1) }]), `${registry.host}/slow`)
  await host.images.push(`${registry.host}/slow`, {})
  t.is(held, 2, 'layer and configuration')
})

test('tokens that lapse during a push are renewed, and a layer whose token lapsed on the way goes in pieces', async (t) => {
  const { registry } = await push(t, {
    login: 'token',
    // A proxy that collects the body first: the token is looked at when all is there.
    onBody: ({ request, registry }, body) => {
      if (request.method === 'PATCH' && body.length > 2 * MIB) registry.lapse()
    },
  })
  t.deepEqual(sent(registry).filter((r) => r !== 'whole').length, 4)
  let isFirst = true
  const early = await push(t, {
    login: 'token',
    before: ({ request, registry }) => {
      if (request.method === 'POST' && isFirst) {
        isFirst = false
        registry.lapse()
      }
      return false
    },
  })
  t.deepEqual(sent(early.registry), ['whole'])
})

test('no layer is sent before it is known who sends it', async (t) => {
  for (const login of ['basic', 'token'] as const) {
    const { registry } = await push(t, { login })
    t.is(sent(registry).length, 1)
    t.is(registry.log.filter((l) => l.startsWith('POST /v2')).length, 2)
  }
})

test('a refused mount is used as the upload that it opened', async (t) => {
  for (const mounts of [true, false]) {
    const { registry, host } = await push(t, { mounts }, 'one')
    await host.images.tag(`${registry.host}/one`, `${registry.host}/two`)
    registry.log.length = 0
    // In another repository the layer is not there, though this store has it once for all.
    const { messages, onProgress } = recorder()
    const [layer] = (await host.images.get(`${registry.host}/one`)).config.rootfs.diff_ids
    const blob = host.images.store.db.images.get((await host.images.get(`${registry.host}/one`)).id)!.blobs[0]!
    registry.hide(blob.digest)
    await host.images.push(`${registry.host}/two`, { onProgress })
    t.true(statuses(messages).includes(mounts ? 'Mounted from one' : 'Pushed'), layer)
    t.is(registry.log.filter((l) => l.startsWith('POST')).length, 1)
  }
})

test('all names of a repository are pushed with each layer sent once, also when they are pushed at one time', async (t) => {
  const registry = await startMockRegistry(t)
  const host = await newHost(t)
  await importTar(host, tarOf([{ name: 'data', data: noise(1000) }]), `${registry.host}/x:1`)
  for (const tag of ['2', '3']) await host.images.tag(`${registry.host}/x:1`, `${registry.host}/x:${tag}`)
  await Promise.all(['1', '2', '3'].map((tag) => host.images.push(`${registry.host}/x:${tag}`, {})))
  t.true(puts(registry) <= 4)
  registry.log.length = 0
  await host.images.push(`${registry.host}/x`, {})
  t.is(puts(registry), 0)
  t.is(registry.log.filter((l) => l.startsWith('PUT /v2/x/manifests/')).length, 3)
})

test('a layer of any size is read into three buffers', async (t) => {
  const data = noise(3 * MIB + 17)
  const path = join(temporaryDirectory(t), 'layer')
  writeFileSync(path, data)
  const [chunks, buffers, told]: [Buffer[], Set<ArrayBufferLike>, number[]] = [[], new Set(), []]
  for await (const chunk of readChunk(path, 5, data.length, (bytes) => told.push(bytes))) {
    chunks.push(Buffer.from(chunk))
    buffers.add(chunk.buffer)
  }
  t.true(Buffer.concat(chunks).equals(data.subarray(5)))
  t.is(buffers.size, 3)
  t.is(told.at(-1), data.length)
})

test('a layer is uploaded if the connection breaks during a cross-repository mount', async (t) => {
  const before: Habits['before'] = ({ url, request }) => {
    if (url.searchParams.has('mount')) request.socket.destroy()
    return url.searchParams.has('mount')
  }
  const { registry, host } = await push(t, { before }, 'one')
  await host.images.tag(`${registry.host}/one`, `${registry.host}/two`)
  const { id } = await host.images.get(`${registry.host}/one`)
  registry.hide(host.images.store.db.images.get(id)!.blobs[0]!.digest)
  const { messages, onProgress } = recorder()
  await host.images.push(`${registry.host}/two`, { onProgress })
  t.true(statuses(messages).includes('Pushed'))
})
