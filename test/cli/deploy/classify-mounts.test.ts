import test from 'ava'
import type { Api } from '../../../src/cli/api.js'
import { stableName } from '../../../src/cli/compose/stable-name.js'
import { type Classification, classifyMounts, type MountFacts } from '../../../src/cli/deploy/classify-mounts.js'
import type { DeployContext } from '../../../src/cli/deploy/contract.js'
import { withExternalVolumes } from '../../../src/cli/deploy/external-volumes.js'
import { colocatedPaths } from '../../../src/cli/deploy/host-paths.js'
import { fetchImageVolumes } from '../../../src/cli/deploy/image-volumes.js'
import { mountLine } from '../../../src/cli/deploy/mount-lines.js'
import { ImageResolver } from '../../../src/cli/stack/images.js'
import type { Service } from '../../../src/compose/stack/index.js'
import { mountOf } from '../../../src/compose/stack/mounts.js'
import { projectOf } from '../../compose/support.js'

/** Classifies services a, b and so on, each given by its mounts or its keys. Names with .conf are files. */
function classify(
  services: readonly (readonly unknown[] | object)[],
  facts: Partial<MountFacts> = {},
  volumes = {},
): Classification {
  const entries = services.map((s, i) => ['abc'[i], { image: 'app', ...(Array.isArray(s) ? { volumes: s } : s) }])
  const text = JSON.stringify({ services: Object.fromEntries(entries), volumes }, null, 1)
  return classifyMounts(projectOf(text, {}, { environment: { PWD: '/p' } }), {
    home: '/home/user',
    typeOf: (path) => (path.endsWith('.conf') ? 'file' : 'directory'),
    realPath: (path) => path,
    volumes: new Map(),
    imageVolumes: new Map(),
    ...facts,
  })
}

/** Each mount as "SERVICE TARGET KIND", where a volume is named by its key without the hash, and its subpath. */
const summary = ({ mounts }: Classification): string[] =>
  mounts.map(({ service, kind, mount }) => {
    const source = [mount.source?.replace(/-\w{8}$/, ''), mount.volume?.subpath].filter(Boolean).join('/')
    return `${service} ${mount.target} ${kind === 'volume' ? source + (mount.read_only ? ' ro' : '') : kind}`
  })

/** The cluster's volumes after a deploy. */
const after = ({ project }: Classification): Pick<MountFacts, 'volumes'> => ({
  volumes: new Map(Object.values(project.volumes).map(({ name, labels }) => [name!, labels ?? {}])),
})

test('the names of volumes never change, and differ for similar paths', (t) => {
  t.is(stableName('./data/db'), 'data-db-7cbaca2e')
  const names = ['./data/db', './data-db', './Data/db', '../data/db', './данные', './数据', `./${'x/'.repeat(99)}`].map(
    stableName,
  )
  t.is(new Set(names).size, names.length)
  for (const name of names) t.regex(name, /^[a-z0-9][a-z0-9-]{9,48}$/)
})

test('a local path is project files unless any mount is writable', (t) => {
  const result = classify([
    ['./pages:/pages:ro', './up/:/up:ro', './app.conf:/app.conf'],
    ['./up:/up', '~/cfg:/cfg', '$PWD/up:/pwd'],
  ])
  t.deepEqual(summary(result), [
    'a /pages files',
    'a /up up ro',
    'a /app.conf app-conf/app.conf',
    'b /up up',
    'b /cfg cfg',
    'b /pwd up',
  ])
  t.like(result.sources, [
    { path: '/p/up', fileName: null },
    { fileName: 'app.conf' },
    { path: '/home/user/cfg', displayPath: '~/cfg' },
  ])
  for (const volume of Object.values(result.project.volumes)) t.is(volume.labels!['shoal.group'], 'data')
})

test('a path inside a writable one is a part of it', (t) => {
  const result = classify([['./web/cache:/cache', './web/a.conf:/a.conf:ro', './web-old:/old'], ['./web:/web']])
  t.deepEqual(summary(result), ['a /cache web/cache', 'a /a.conf web/a.conf ro', 'a /old web-old', 'b /web web'])
  t.deepEqual(result.sources[0]!.subdirectories, ['cache'])
})

test('a read-only directory shows the volume inside it, unless another mount hides that', (t) => {
  const result = classify([['./web:/web:ro'], ['./web:/web:ro', './web/up:/web/up']])
  t.deepEqual(summary(result), ['a /web files', 'a /web/up web-up ro', 'b /web files', 'b /web/up web-up'])
  t.deepEqual(result.files[0]!.mountPoints, [{ name: 'up', isFile: false }])
})

test('a volume has the mount points below its target from the start', (t) => {
  const { sources } = classify([
    { volumes: ['./app:/app', '/app/modules', './a.conf:/app/etc/a.conf:ro'], tmpfs: ['/app/tmp:size=1m'] },
  ])
  t.like(sources[0], { subdirectories: ['modules', 'tmp'], placeholderFiles: ['etc/a.conf'] })
})

test('a volume keeps its data when it becomes read-only, gains a parent or loses one', (t) => {
  const cluster = after(classify([['./data/db:/db']]))
  t.deepEqual(summary(classify([['./data/db:/db:ro']], cluster)), ['a /db data-db ro'])
  t.deepEqual(summary(classify([['./data/db/wal:/wal']], cluster)), ['a /wal data-db/wal'])
  t.deepEqual(summary(classify([['./data:/data']], cluster)), ['a /data data', 'a /data/db data-db'])
  const both = [['./data/db:/db'], ['./data:/all']]
  const expected = ['a /db data-db', 'b /all data', 'b /all/db data-db']
  t.deepEqual(summary(classify(both, cluster)), expected)
  t.deepEqual(summary(classify(both, after(classify(both, cluster)))), expected)
  const withoutLabels = new Map([...cluster.volumes.keys()].map((name) => [name, {}]))
  t.deepEqual(summary(classify(both, { volumes: withoutLabels })), expected)
})

test('a data file that a fresh checkout lacks is mounted as before', (t) => {
  const first = classify([['./db.conf:/db']])
  t.deepEqual(classify([['./db.conf:/db']], { ...after(first), typeOf: () => 'missing' }).mounts, first.mounts)
})

test('an external volume has to exist, and gets a home unless it has driver options', async (t) => {
  const get = async (path: string, query?: { volume: string }) => {
    if (query) return { NodeIDs: query.volume === 'nfs' ? ['w1'] : [] }
    return path === '/volumes/fresh' ? { Driver: 'local' } : Promise.reject({ status: 404 })
  }
  const labelsOf = async (name: string) => {
    const withFacts = (facts: Partial<MountFacts>) => classify([[`${name}:/x`]], facts, { [name]: { external: true } })
    const deployed = { services: [], volumes: new Map(), homes: new Map() }
    const volumes = await withExternalVolumes({ get } as unknown as Api, withFacts({}).project, deployed)
    return withFacts({ volumes }).mounts[0]!.mount.volume?.labels
  }
  t.deepEqual(await labelsOf('fresh'), { 'shoal.home': 'one' })
  t.is(await labelsOf('nfs'), undefined)
  await t.throwsAsync(labelsOf('typo'), { message: /external volume "typo" not found/ })
})

test("an image's volume is not dropped in silence, after a failed lookup or with a second replica", async (t) => {
  const imageVolumes = new Map([['a', ['/db']]])
  const { project, mounts } = classify([[]], { imageVolumes })
  const Mounts = mounts.map(({ mount }) => mountOf(project, mount))
  const deployedWith = (image: string) => {
    const Spec = {
      Name: 'p_a',
      Labels: { 'com.docker.stack.image': image },
      TaskTemplate: { ContainerSpec: { Mounts } },
    }
    return { services: [{ Spec } as unknown as Service], volumes: new Map(), homes: new Map() }
  }
  const api = { get: () => Promise.reject(new Error('too many requests')) } as unknown as Api
  const images = new ImageResolver(api, 'always', () => {})
  const lookUp = (image: string) =>
    fetchImageVolumes({ api, flags: {} } as DeployContext, project, { images, deployed: deployedWith(image) })
  t.deepEqual(await lookUp('app'), imageVolumes)
  await t.throwsAsync(lookUp('older'), { message: /too many requests\nNothing was deployed/ })
  const scaled = classify([{ scale: 2 }], { imageVolumes })
  t.is(scaled.mounts[0]!.mount.source, undefined, 'the plan has a removal for such a mount')
})

test('two paths to the same directory share a volume', (t) => {
  const realPath = (path: string) => path.replace('/p/link', '/p/data')
  t.deepEqual(summary(classify([['./link:/x'], ['./data:/x']], { realPath })), ['a /x data', 'b /x data'])
})

test("anonymous volumes and the image's are kept for a single replica", (t) => {
  const imageVolumes = new Map([
    ['a', ['/db/', '/cache', '/run']],
    ['b', ['/db']],
  ])
  const result = classify([{ volumes: ['/cache/'], tmpfs: '/run' }, { scale: 2 }], { imageVolumes })
  t.deepEqual(summary(result), ['a /cache a-cache', 'a /db a-db', 'b /db anonymous'])
})

test('a named volume joins the group unless its file says otherwise', (t) => {
  const volumes = {
    plain: {},
    own: { labels: { 'shoal.group': 'other' } },
    cache: { labels: { 'shoal.home': 'none' } },
    sized: { labels: { 'shoal.size': '1G' } },
    nfs: { driver_opts: { type: 'nfs', device: ':/export' } },
    agent: {},
  }
  const all = Object.keys(volumes).map((key) => `${key}:/${key}`)
  const { project } = classify([all, { volumes: ['agent:/x'], deploy: { mode: 'global' } }], {}, volumes)
  t.deepEqual(
    Object.keys(volumes).map((key) => ({ ...project.volumes[key]!.labels })),
    [
      { 'shoal.group': 'data' },
      volumes.own.labels,
      volumes.cache.labels,
      { 'shoal.home': 'one', 'shoal.size': '1G' },
      {},
      {},
    ],
  )
})

test("absolute paths are one node's, except those of the system", (t) => {
  const bind = (device: string) => ({ driver: 'local', driver_opts: { type: 'none', o: 'bind', device } })
  const result = classify(
    [
      ['/srv/x:/x', '/var/run/docker.sock:/s', '/tmp:/tmp', '/run/app:/app', 'disk:/disk', 'near:/near'],
      ['/run/app:/app'],
    ],
    {},
    { disk: bind('/mnt/disk'), near: bind('./near') },
  )
  t.deepEqual(summary(result), [
    'a /x host',
    'a /s system',
    'a /tmp system',
    'a /app host',
    'a /disk host',
    'a /near near',
    'b /app host',
  ])
})

test('a mount that cannot keep its meaning is refused with its line', (t) => {
  const refusal = (cause: string) => ({ message: new RegExp(`compose.yaml:\\d+.*${cause}`) })
  t.throws(() => classify([['.:/app']]), refusal('development setup.* -f'))
  t.throws(() => classify([['..:/app']]), refusal('development setup'))
  t.throws(() => classify([['./x:/x:rshared']]), refusal('propagation rshared'))
  t.throws(() => classify([{ volumes: ['./x:/x'], deploy: { mode: 'global' } }]), refusal('global service'))
  t.throws(() => classify([['./x:/x']], { typeOf: () => 'special' }), refusal('is a socket'))
  t.throws(
    () => classify([[{ type: 'bind', source: './x', target: '/x' }]], { typeOf: () => 'missing' }),
    refusal('does not exist'),
  )
})

test('the plan says what each mount becomes, where, and whether it is protected', (t) => {
  const { project, mounts } = classify(
    [['db:/db', 'up:/up', '/srv/x:/x', '/run/docker.sock:/s']],
    {},
    { db: { labels: { 'shoal.backup': 'daily' } }, up: {} },
  )
  const deployed = { services: [], volumes: new Map(), homes: new Map([['p_db', { NodeID: '1', Hostname: 'm1' }]]) }
  const pinned = new Map([['a', { hostname: 'm1', constraint: '' }]])
  t.deepEqual(
    mounts.map((mount) => mountLine(mount, { project, deployed, pinned, plan: { Paths: [] } })),
    [
      'Mount a db:/db  volume p_db on m1, backup daily',
      'Mount a up:/up  volume p_up in p_data.group, not protected',
      'Mount a /srv/x:/x  path on m1, where the service stays; nothing backs it up: to make it a volume, run "shoal protect --import /srv/x"',
      "Mount a /run/docker.sock:/s  each node's own socket, which shows only that node's containers",
    ],
  )
})

test('services with overlapping absolute paths stay together, with their volumes', (t) => {
  t.deepEqual(colocatedPaths(classify([['/srv/x:/x'], ['/srv/x/y:/y', 'db:/db'], ['/srv/z:/z']], {}, { db: {} })), [
    { Paths: ['/srv/x', '/srv/x/y'], Services: ['a', 'b'], Volumes: ['p_db'] },
    { Paths: ['/srv/z'], Services: ['c'], Volumes: [] },
  ])
})

test('a path has one volume however it is reached, also one that was named after a link', (t) => {
  const links = { '/current': '/p', '/p/link': '/p/data' }
  const realPath = (path: string): string =>
    Object.entries(links).reduce((real, [link, target]) => real.replace(new RegExp(`^${link}(?=/|$)`), target), path)
  const volumeOf = (source: string, existing?: string): string | undefined => {
    const { project } = classify([[]])
    const volumes = new Map(
      existing ? [[`${project.name}_${stableName(existing)}`, { 'shoal.path': `${existing}/` }]] : [],
    )
    return classify([[`${source}:/data`]], { realPath, volumes }).mounts[0]!.mount.source
  }
  t.is(volumeOf('../current/data'), stableName('./data'))
  t.is(volumeOf('./data', '../current/data'), stableName('../current/data'))
  t.is(volumeOf('./data', './link'), stableName('./link'))
  t.is(volumeOf('./link', './data'), stableName('./data'))
})
