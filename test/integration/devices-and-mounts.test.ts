// CDI devices, recursively read-only mounts and image mounts, for containers, Compose projects, services and stacks, and
// the responses of API 1.52 beside those of older versions.
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { call, docker, type Lab, type LabHost, lab, running, swarm, tasks, until, webImage } from './support.js'
import { SHOAL, shoal } from './updates.js'

const dir = mkdtempSync(join(tmpdir(), 'shoal-devices-'))
const [source, submount] = [join(dir, 'source'), join(dir, 'source/disk')]
let l: Lab
let h: LabHost
let image: string

async function done(...args: string[]): Promise<string> {
  const r = await shoal(h, ...args)
  if (r.status !== 0) throw new Error(`shoal ${args.join(' ')}: ${r.status}: ${r.stderr}`)
  return r.stdout.trim()
}
const run = (flags: readonly string[], script: string): Promise<string> =>
  done('run', '--rm', '--network', 'none', ...flags, image, 'sh', '-c', script)
// biome-ignore lint/suspicious/noExplicitAny: responses of many shapes, each checked by its test
const get = (path: string): Promise<any> => call(h.socket, 'GET', path)
const WRITE = 'touch /m/disk/x 2>/dev/null && echo writable || echo read-only'
const GPUS = 'echo $(ls /dev | grep ^gpu)'

test.before(async (t) => {
  t.timeout(300_000)
  for (const path of [submount, join(dir, 'cdi')]) mkdirSync(path, { recursive: true })
  execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', submount])
  writeFileSync(join(dir, 'library'), 'driver\n')
  // /dev/zero and /dev/full stand for two GPUs.
  const gpu = (name: string, hostPath: string) => ({
    name,
    containerEdits: { deviceNodes: [{ path: `/dev/gpu${name}`, hostPath }] },
  })
  const containerEdits = {
    env: ['VENDOR=yes'],
    additionalGids: [44],
    mounts: [{ hostPath: join(dir, 'library'), containerPath: '/usr/lib/vendor/library', options: ['ro', 'bind'] }],
    hooks: [{ hookName: 'createContainer', path: '/bin/sh', args: ['sh', '-c', `cat >${dir}/state`] }],
  }
  const devices = [gpu('0', '/dev/zero'), gpu('1', '/dev/full')]
  writeFileSync(
    join(dir, 'cdi/vendor.json'),
    JSON.stringify({ cdiVersion: '0.7.0', kind: 'vendor.com/gpu', devices, containerEdits }),
  )
  l = await lab('idm', '10.93.70', 1, 0, ['--cdi-spec-dir', join(dir, 'cdi')])
  h = l.plan.hosts[0]!
  image = await webImage(l, h)
})

test.after.always(async () => {
  await l?.down()
  execFileSync('umount', [submount])
  rmSync(dir, { recursive: true, force: true })
})

test.serial(
  'submounts of a read-only bind are read-only, unless the mount or an old client says otherwise',
  async (t) => {
    t.timeout(300_000)
    const mount = (recursive: string) => [
      '--mount',
      `type=bind,src=${source},dst=/m,readonly,bind-recursive=${recursive}`,
    ]
    t.is(await run(['-v', `${source}:/m:ro`], WRITE), 'read-only')
    t.is(await run(mount('readonly'), WRITE), 'read-only')
    t.is(await run(mount('writable'), WRITE), 'writable')
    await done('create', '--name', 'owner', '-v', `${source}:/m`, image)
    t.is(await run(['--volumes-from', 'owner:ro'], WRITE), 'read-only')
    const body = { Image: image, Cmd: ['sh', '-c', WRITE], HostConfig: { Binds: [`${source}:/m:ro`] } }
    await call(h.socket, 'POST', '/v1.43/containers/create?name=old', { body })
    t.is(await done('start', '-a', 'old'), 'writable')
  },
)

test.serial('an image is mounted read-only, and its files stay as long as the container', async (t) => {
  t.timeout(300_000)
  await done(
    'run',
    '--name',
    'maker',
    '--network',
    'none',
    image,
    'sh',
    '-c',
    'mkdir -p /a/b; echo data >/a/b/c; rm /bin/busybox',
  )
  await done('commit', 'maker', 'localhost/data:1')
  const mounts = [
    '--mount',
    'type=image,src=localhost/data:1,dst=/all',
    '--mount',
    'type=image,src=localhost/data:1,dst=/part,image-subpath=a/b',
  ]
  const script =
    'cat /all/a/b/c /part/c; test -e /all/bin/busybox || echo removed; touch /all/x 2>/dev/null || echo read-only'
  await done('create', '--name', 'reader', '--network', 'none', ...mounts, image, 'sh', '-c', script)
  t.like((await get('/containers/reader/json')).Mounts[0], { Type: 'image', Name: 'localhost/data:1', RW: false })
  t.regex((await shoal(h, 'rmi', 'localhost/data:1')).stderr, /is using its referenced image/)
  t.regex(
    (await shoal(h, 'rmi', '-f', '--platform', 'linux/s390x', 'localhost/data:1')).stderr,
    /does not match the specified platform/,
  )
  await done('rmi', '-f', '--platform', `linux/${(await get('/version')).Arch}`, 'localhost/data:1')
  t.is(await done('start', '-a', 'reader'), 'data\ndata\nremoved\nread-only')
  await done('cp', 'reader:/part/c', join(dir, 'copied'))
  t.is(readFileSync(join(dir, 'copied'), 'utf8'), 'data\n')
  await done('rm', 'reader')
  const snapshots = join((await get('/info')).DockerRootDir, 'image/containers')
  t.deepEqual(
    readdirSync(snapshots).filter((name) => name.includes('-image-')),
    [],
  )
  t.regex((await shoal(h, 'create', ...mounts, image)).stderr, /No such image: localhost\/data:1: pull it first/)
})

test.serial('rmi --platform and the limits of builder prune remove no more than they are asked to', async (t) => {
  t.timeout(300_000)
  const context = join(dir, 'context')
  mkdirSync(context)
  writeFileSync(join(context, 'Dockerfile'), 'FROM scratch\nCOPY Dockerfile /\n')
  const build = ['build', '--platform', 'linux/amd64,linux/arm64', '-t', 'localhost/multi:1', context]
  t.regex((await shoal(h, ...build)).stderr, /is not a platform/, 'the classic builder builds for one platform')
  const built = await docker(h, ['DOCKER_BUILDKIT=1', SHOAL, ...build], { docker: 'env' })
  t.is(built.status, 0, built.stderr)
  t.regex((await shoal(h, 'rmi', '--platform', 'linux/arm64', 'localhost/multi:1')).stderr, /also has linux\/amd64/)
  await done('rmi', '--platform', 'linux/arm64,linux/amd64', 'localhost/multi:1')
  const pruned = async (limit: string): Promise<number> =>
    (await call<{ SpaceReclaimed: number }>(h.socket, 'POST', `/build/prune?all=1&${limit}`)).SpaceReclaimed
  t.deepEqual([await pruned('max-used-space=1000000000'), await pruned('min-free-space=1')], [0, 0])
  await until('the cache of the build is removed', 60, async () => (await pruned(`min-free-space=${2 ** 52}`)) > 0)
})

test.serial('containers get CDI devices by --device and --gpus', async (t) => {
  t.timeout(300_000)
  const script = `${GPUS}; head -c 3 /dev/gpu0 | wc -c; cat /usr/lib/vendor/library; echo $VENDOR $(id -G)`
  t.is(await run(['--device', 'vendor.com/gpu=0', '-u', '7:7'], script), 'gpu0\n3\ndriver\nyes 7 44')
  t.regex(readFileSync(join(dir, 'state'), 'utf8'), /"bundle"/, 'the hook has got the state')
  const started = await docker(h, ['run', '-d', '--name', 'gpus', '--network', 'none', '--gpus', 'all', image])
  t.is(started.status, 0, started.stderr)
  t.is(await done('exec', 'gpus', 'sh', '-c', `${GPUS}; echo $VENDOR`), 'gpu0 gpu1\nyes')
  t.regex(
    (await shoal(h, 'run', '--rm', '--device', 'vendor.com/gpu=2', image)).stderr,
    /unresolvable CDI devices vendor.com\/gpu=2/,
  )
  t.regex(await done('info'), /Discovered Devices:\n {2}cdi: vendor.com\/gpu=0\n {2}cdi: vendor.com\/gpu=1\n/)
})

test.serial(
  'API 1.54 connects with a MAC address, and 1.55 removes device limits of a running container',
  async (t) => {
    t.timeout(300_000)
    writeFileSync(join(dir, 'disk'), Buffer.alloc(4096))
    const device = execFileSync('losetup', ['-f', '--show', join(dir, 'disk')], { encoding: 'utf8' }).trim()
    t.teardown(() => void execFileSync('losetup', ['-d', device]))
    const id = await done('run', '-d', '--device-read-bps', `${device}:7654321`, image)
    const read = (files: string): Promise<string> => done('exec', id, 'sh', '-c', `cat ${files} 2>/dev/null; true`)
    const limitsAfter = async (version: string): Promise<string> => {
      await call(h.socket, 'POST', `/v${version}/containers/${id}/update`, { body: { BlkioDeviceReadBps: [] } })
      return read('/sys/fs/cgroup/io.max /sys/fs/cgroup/blkio/blkio.throttle.read_bps_device')
    }
    t.regex(await limitsAfter('1.54'), /7654321/)
    t.notRegex(await limitsAfter('1.55'), /7654321/)
    await done('network', 'create', 'second')
    const MacAddress = '02:00:00:00:00:54'
    await call(h.socket, 'POST', '/v1.54/networks/second/connect', {
      body: { Container: id, EndpointConfig: { MacAddress } },
    })
    t.is(await read('/sys/class/net/eth1/address'), MacAddress)
    await done('rm', '-f', id)
  },
)

test.serial('API 1.52 adds its own fields, and keeps those of older versions', async (t) => {
  t.timeout(300_000)
  const fieldsOf = async (v: string): Promise<Record<string, boolean>> => {
    const df = await get(`${v}/system/df?verbose=1&type=image`)
    return {
      address: 'IPAddress' in (await get(`${v}/containers/gpus/json`)).NetworkSettings,
      parent: 'Parent' in (await get(`${v}/images/${image}/json`)),
      containers: 'Containers' in (await get(`${v}/networks`))[0],
      event:
        'status' in
        (await get(`${v}/events?since=0&until=${Date.now() / 1000}&filters={"container":["gpus"],"event":["start"]}`)),
      layers: 'LayersSize' in df,
      usage: df.ImageUsage?.Items.length === 1 && !('VolumeUsage' in df),
      health: 'Health' in (await get(`${v}/containers/json`))[0],
      status: 'Status' in (await get(`${v}/networks/bridge`)),
      system: 'os_type' in (await get(`${v}/containers/gpus/stats?stream=0&one-shot=1`)),
      counted: (await get(`${v}/images/json`)).some((i: { Containers: number }) => i.Containers > 0),
    }
  }
  const present = async (v: string): Promise<string> =>
    Object.entries(await fieldsOf(v))
      .flatMap(([name, has]) => (has ? [name] : []))
      .join(' ')
  t.is(await present('/v1.50'), 'address parent containers event layers')
  t.is(await present('/v1.51'), 'address parent containers event layers counted')
  t.is(await present('/v1.52'), 'address parent containers event usage health status system counted')
  t.is(await present(''), 'address parent containers event usage health status system counted')
  for (const path of [
    '/containers/gpus/json',
    `/images/${image}/json`,
    '/images/json',
    '/networks',
    '/system/df',
    '/info',
  ]) {
    const names = async (v: string): Promise<Set<string>> =>
      new Set(JSON.stringify(await get(v + path)).match(/"\w+":/g))
    for (const v of ['', '/v1.55']) t.deepEqual(await names(v), await names('/v1.52'), v + path)
  }
  await done('network', 'create', '--subnet', '10.93.71.0/28', 'small')
  await done('run', '-d', '--network', 'small', image)
  t.deepEqual((await get('/v1.52/networks/small')).Status.IPAM.Subnets, {
    '10.93.71.0/28': { IPsInUse: 4, DynamicIPsAvailable: 12 },
  })
})

test.serial('Compose projects and stacks get GPUs and bind.recursive', async (t) => {
  t.timeout(300_000)
  const file = join(dir, 'compose.json')
  const service = (recursive: string, more: object) => ({
    image,
    stop_grace_period: '0s',
    volumes: [{ type: 'bind', source, target: '/m', read_only: true, bind: { recursive } }],
    ...more,
  })
  const services = {
    all: service('writable', { gpus: 'all' }),
    one: service('enabled', { devices: ['vendor.com/gpu=1'] }),
  }
  writeFileSync(file, JSON.stringify({ services }))
  const seen = (container: string): Promise<string> => done('exec', container, 'sh', '-c', `${GPUS}; ${WRITE}`)
  await done('compose', '-f', file, '-p', 'p', 'up', '-d')
  t.deepEqual([await seen('p-all-1'), await seen('p-one-1')], ['gpu0 gpu1\nwritable', 'gpu1\nread-only'])

  await swarm(l)
  const reserving = service('readonly', { gpus: [{ count: 1 }], deploy: { replicas: 2 } })
  const lacking = service('enabled', { devices: ['vendor.com/tpu=0'] })
  writeFileSync(file, JSON.stringify({ services: { ...services, reserving, lacking } }))
  await done('stack', 'deploy', '-d', '-c', file, 's')
  const inTasks = async (name: string, count: number): Promise<string[]> =>
    (
      await Promise.all(
        (await running(h, name, count, 120)).map((task) => seen(task.Status.ContainerStatus!.ContainerID)),
      )
    ).sort()
  t.deepEqual(await inTasks('s_all', 1), ['gpu0 gpu1\nwritable'])
  t.deepEqual(await inTasks('s_one', 1), ['gpu1\nread-only'])
  t.deepEqual(await inTasks('s_reserving', 2), ['gpu0\nread-only', 'gpu1\nread-only'])
  await until('the task says what the node lacks', 60, async () =>
    /missing device.*vendor.com\/tpu=0/.test((await tasks(h, 's_lacking'))[0]?.Status.Err ?? ''),
  )
  const { Services, Status } = await get('/v1.52/networks/s_default?verbose=1')
  t.is(Services.s_reserving.Tasks.length, 2)
  t.true(Object.values<{ IPsInUse: number }>(Status.IPAM.Subnets)[0]!.IPsInUse > 4)
})
