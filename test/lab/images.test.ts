import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import test, { type ExecutionContext } from 'ava'
import { systemClock } from '../../src/common/clock.js'
import { IMAGES_DIR } from '../../src/lab/image-store.js'
import { type ImageLab, imagesToCopy, loadImages, loadMissedImages } from '../../src/lab/images.js'
import type { LabHost } from '../../src/lab/plan.js'

/** Image IDs by name. As JSON, it is an archive. */
type Images = Record<string, string>
type Host = LabHost & { images: Images; isUp: boolean; isFull: boolean }

/** A lab whose hosts answer the three requests that a load makes. */
class MockLab implements ImageLab {
  readonly dir = mkdtempSync(join(tmpdir(), 'shoal-lab-images-'))
  readonly hosts: Host[] = []
  readonly plan = { name: 'mock', dir: this.dir, hosts: this.hosts } as never
  readonly clock = systemClock
  readonly lines: string[] = []
  /** The images of the machine's engine. */
  readonly machine: Images = {}

  constructor(private readonly t: ExecutionContext) {
    t.teardown(() => rmSync(this.dir, { recursive: true }))
  }

  isResponsive = (host: LabHost): boolean => (host as Host).isUp
  reload(): void {}

  async add(name: string): Promise<Host> {
    mkdirSync(join(this.dir, name))
    const [socket, role] = [join(this.dir, name, 'shoal.sock'), name.startsWith('m') ? 'manager' : 'worker']
    const host = { name, socket, role, images: {}, isUp: true, isFull: false } as Host
    const server = createServer(async (request, response) => {
      const [body, image] = [await text(request), request.url!.split(/[/?]/)[2]!]
      if (request.method === 'GET')
        return response.writeHead(host.images[image] ? 200 : 404, JSON_TYPE).end(`{"Id":"${host.images[image]}"}`)
      if (request.method === 'DELETE') return response.end(String(delete host.images[image]))
      if (host.isFull || !body.startsWith('{')) return response.writeHead(500).end(host.isFull ? 'full' : 'no archive')
      const images = JSON.parse(body) as Images
      Object.assign(host.images, images)
      const messages = Object.keys(images).map((n) => `${JSON.stringify({ stream: `Loaded image: ${n}\n` })}\r\n`)
      return response.writeHead(200, JSON_TYPE).end(messages.join(''))
    })
    await once(server.listen(socket), 'listening')
    this.t.teardown(() => void server.close())
    this.hosts.push(host)
    await this.start(host)
    return host
  }

  start(host: Host): Promise<void> {
    host.isUp = true
    return loadMissedImages(this, [host], (line) => this.lines.push(line))
  }

  /** Loads an archive with these contents, or the images of the machine with these names. */
  load(what: Images | string | string[], only?: Host): Promise<void> {
    const file = join(this.dir, 'given.tar')
    writeFileSync(file, typeof what === 'string' ? what : JSON.stringify(what))
    const engine = {
      get: async (path: string) => ({ Id: this.machine[path.split('/')[2]!] }),
      stream: async () => Readable.from([Buffer.from(JSON.stringify(this.machine))]),
    }
    const options = { sourceEngine: async () => engine as never, print: (line: string) => this.lines.push(line), only }
    return loadImages(this, Array.isArray(what) ? what : [file], options).finally(() => rmSync(file))
  }

  archiveCount(): number {
    return readdirSync(join(this.dir, IMAGES_DIR)).filter((file) => file.endsWith('.tar')).length
  }
}
const JSON_TYPE = { 'Content-Type': 'application/json' }

test('every host gets the images, also one that was off, and one that is added when all others are off', async (t) => {
  const lab = new MockLab(t)
  const [m1, w1, w2] = [await lab.add('m1'), await lab.add('w1'), await lab.add('w2')]
  w2.isUp = false
  await lab.load({ app: '1', db: '1' })
  lab.machine.app = '2'
  await lab.load(['app'])
  const latest = { app: '2', db: '1' }
  t.deepEqual([m1.images, w1.images, w2.images], [latest, latest, {}])
  await lab.start(w2)
  t.deepEqual(w2.images, latest)
  for (const host of lab.hosts) host.isUp = false
  t.deepEqual((await lab.add('m2')).images, latest)
})

test('an image is copied again only if a host or the lab lacks that version', async (t) => {
  const lab = new MockLab(t)
  const [m1, w1] = [await lab.add('m1'), await lab.add('w1')]
  for (const images of [lab.machine, m1.images, w1.images]) images.app = '1'
  await lab.load(['app'])
  await lab.load(['app'])
  w1.images = {}
  await lab.start(w1)
  t.deepEqual(w1.images, {}, 'a start does not undo an rmi')
  await lab.load(['app'])
  t.deepEqual(lab.lines, ['loaded app on 2 hosts', 'the lab has app already', 'loaded app on 2 hosts'])
})

test('the lab keeps no archive that is replaced, invalid, or for one host', async (t) => {
  const lab = new MockLab(t)
  const [m1, w1] = [await lab.add('m1'), await lab.add('w1')]
  await lab.load({ app: '1', db: '1' })
  await lab.load({ app: '2' })
  t.is(lab.archiveCount(), 2)
  await lab.load({ db: '2' })
  await t.throwsAsync(lab.load('text'), { message: /^failed to load .*given.tar on m1: .*no archive/ })
  await lab.load({ own: '1' }, w1)
  t.is(lab.archiveCount(), 2)
  t.deepEqual([m1.images.own, w1.images.own], [undefined, '1'])
  t.deepEqual((await lab.add('w2')).images, { app: '2', db: '2' })
})

test('a host that fails is named, and gets the images at its next start', async (t) => {
  const lab = new MockLab(t)
  const [, w1, w2] = [await lab.add('m1'), await lab.add('w1'), await lab.add('w2')]
  w1.isFull = true
  await t.throwsAsync(lab.load({ app: '1' }), { message: /on w1: .*full$/ })
  t.deepEqual(w2.images, { app: '1' })
  await lab.start(w1)
  t.regex(lab.lines.at(-1)!, /on w1: .*full$/)
  w1.isFull = false
  await lab.start(w1)
  t.deepEqual(w1.images, { app: '1' })
})

test('a new host does not bring back a version that a build on a manager has replaced', async (t) => {
  const lab = new MockLab(t)
  const m1 = await lab.add('m1')
  await lab.load({ app: '1', db: '1' })
  m1.images.app = 'built'
  t.deepEqual((await lab.add('m2')).images, { db: '1' })
})

test('a name that is neither a file nor an image is reported as both', async (t) => {
  const engine = { get: () => Promise.reject(new Error('Cannot connect')) }
  await t.throwsAsync(
    imagesToCopy(['mine.tr'], async () => engine as never),
    {
      message: /^cannot load image mine\.tr: no such file, and .*: Cannot connect\n/,
    },
  )
})
