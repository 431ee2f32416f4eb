// What dockerd had, taken over by a daemon of its own: equal to the byte, and usable.
import { spawn, spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { BUSYBOX, call, type Lab } from '../../src/lab/index.js'
import { lab as startLab } from '../integration/support.js'
import { until } from '../support/until.js'
import { dataRoot } from './kit.js'

const SHOAL = join(process.cwd(), 'bin/shoal')
const reason = process.getuid?.() !== 0 ? 'a lab needs root' : !existsSync(BUSYBOX) ? `${BUSYBOX} is missing` : null
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

let lab: Lab
test.before(async () => {
  if (reason) return
  // A host for each of the two stores, and one for what goes wrong.
  lab = await startLab('migrate', '10.89.78', 3, 0)
})
test.after.always(() => lab?.down())

interface Outcome {
  readonly status: number | null
  readonly stdout: string
  readonly stderr: string
}

function migrate(host: string, root: string, ...args: string[]): Outcome {
  const socket = `unix://${lab.host(host).socket}`
  return spawnSync(SHOAL, ['-H', socket, 'migrate', 'docker', '--from', root, ...args], {
    encoding: 'utf8',
    timeout: 120_000,
  })
}

const ask = <T>(host: string, path: string): Promise<T> => call<T>(lab.host(host).socket, 'GET', path)

/** Names, kinds, owners, modes, times, attributes, links and contents of a tree: the same for the same tree. */
function digestOf(path: string): string {
  const tar = `tar --format=posix --pax-option=exthdr.name=%d/%f,delete=atime,delete=ctime --sort=name --xattrs --xattrs-include='*' \
    --numeric-owner --sparse -cf - -C "$0" . | sha256sum`
  const p = spawnSync('sh', ['-c', tar, path], { encoding: 'utf8' })
  if (p.stderr) throw new Error(p.stderr)
  return p.stdout.slice(0, 64)
}

/** Of both engines' documents what is looked at here. */
interface ContainerJson {
  readonly Name: string
  readonly Path: string
  readonly Args: readonly string[]
  readonly Created: string
  readonly Config: { readonly Env: readonly string[]; readonly Labels: Readonly<Record<string, string>> }
  readonly State: { readonly ExitCode: number }
}
interface ImageJson {
  readonly Id: string
  readonly Parent: string
  readonly RepoDigests: readonly string[]
  readonly RootFS: { readonly Layers: readonly string[] }
}
interface ImageConfig {
  readonly rootfs: { readonly diff_ids: readonly string[] }
}
interface Names {
  readonly Repositories: Readonly<Record<string, Readonly<Record<string, string>>>>
}
interface Manifest {
  readonly config: { readonly digest: string }
  readonly layers: readonly { readonly digest: string }[]
}

const json = <T>(path: string): T => JSON.parse(readFileSync(path, 'utf8')) as T

async function checkSame(t: ExecutionContext, host: string, root: string, upperOf: (id: string) => string) {
  const data = (await ask<{ DockerRootDir: string }>(host, '/info')).DockerRootDir
  const volumes = readdirSync(join(root, 'volumes'), { withFileTypes: true }).filter((v) => v.isDirectory())
  t.is(volumes.length, 9)
  for (const { name } of volumes)
    if (name !== 'memory')
      t.is(
        digestOf(join(data, 'volumes', name, '_data')),
        digestOf(join(root, 'volumes', name, '_data')),
        `volume ${name}`,
      )
  const containers = readdirSync(join(root, 'containers'))
  t.is(containers.length, 7)
  for (const id of containers) {
    const before = json<ContainerJson>(join(root, 'containers', id, 'config.v2.json'))
    t.is(digestOf(join(data, 'image/containers', id, 'upper')), digestOf(upperOf(id)), `layer of ${before.Name}`)
    const now = await ask<ContainerJson>(host, `/containers/${id}/json`)
    t.deepEqual(
      [now.Name, now.Path, now.Args, now.Config.Env, now.Config.Labels],
      [before.Name, before.Path, before.Args, before.Config.Env, before.Config.Labels],
    )
    t.is(now.State.ExitCode, before.State.ExitCode)
    t.is(Date.parse(now.Created), Date.parse(before.Created))
    const files = (of: string): string[] => readdirSync(of).filter((f) => f.includes('-json.log'))
    for (const log of files(join(root, 'containers', id)))
      t.deepEqual(readFileSync(join(data, 'containers', id, log)), readFileSync(join(root, 'containers', id, log)))
  }
}

const LINES = /^(migrated|started) +(\w+) +(\S+)/gm

run("dockerd's own image store: everything is taken over once, whole, and runs", async (t) => {
  const root = dataRoot(t, 'layers')
  const before = digestOf(root)
  const dry = migrate('m1', root, '--dry-run', '--format', '{{.Kind}} {{.Action}}')
  t.is(dry.status, 0, dry.stderr)
  t.is(dry.stdout.split('\n').filter((l) => l.endsWith(' migrate')).length, 2 + 2 + 9 + 7)
  t.deepEqual(await ask('m1', '/containers/json?all=1'), [], 'a dry run does nothing')

  const done = migrate('m1', root)
  t.deepEqual([done.status, done.stderr], [0, ''], done.stdout)
  t.regex(done.stdout, /\n20 migrated, 0 already present, 0 skipped, 0 failed\./)
  await checkSame(t, 'm1', root, (id) => {
    const mount = readFileSync(join(root, 'image/overlay2/layerdb/mounts', id, 'mount-id'), 'utf8')
    return join(root, 'overlay2', mount, 'diff')
  })
  const { Repositories } = json<Names>(join(root, 'image/overlay2/repositories.json'))
  const names = Object.values(Repositories).flatMap((r) => Object.entries(r))
  t.true(names.some(([name]) => name.includes('@sha256:')))
  for (const [name, id] of names) {
    const image = await ask<ImageJson>('m1', `/images/${name}/json`)
    t.is(image.Id, id, name)
    const config = json<ImageConfig>(join(root, 'image/overlay2/imagedb/content/sha256', id.slice(7)))
    t.deepEqual(image.RootFS.Layers, config.rootfs.diff_ids)
  }
  const made = await ask<ImageJson>('m1', '/images/made/json')
  t.is(made.Parent, Repositories.base!['base:1'])
  const front = await ask<{ IPAM: { Config: unknown }; Labels: unknown; Options: unknown }>('m1', '/networks/front')
  t.deepEqual(front.IPAM.Config, [{ Subnet: '10.77.0.0/16', Gateway: '10.77.0.9' }])
  t.deepEqual([front.Labels, front.Options], [{ net: '1' }, { 'com.docker.network.driver.mtu': '1400' }])

  const again = migrate('m1', root, '--start')
  t.is(again.status, 0, again.stderr)
  t.deepEqual(
    [...again.stdout.matchAll(LINES)].map((m) => m.slice(1).join(' ')),
    ['started container web', 'started container old', 'started container linked'],
    'nothing is done twice; what has to run for another one runs first',
  )
  t.regex(again.stdout, /\n0 migrated, 20 already present, 0 skipped, 0 failed\./)
  const docker = (...args: string[]) =>
    spawnSync(SHOAL, ['-H', `unix://${lab.host('m1').socket}`, ...args], { encoding: 'utf8' })
  await until('the container has written', () => docker('logs', 'web').stdout.includes('seed'))
  t.regex(
    docker('logs', 'web').stdout,
    /line 30\n(.|\n)*kept\nstored\nseed\n$/,
    'the log goes on, the layer and the volumes are its own',
  )
  t.is(docker('exec', 'linked', '/bin/busybox', 'cat', '/data/more').stdout, 'more\n')
  t.regex(docker('exec', 'web', '/bin/busybox', 'ip', 'a').stdout, /10\.77\.0\.20\/16/)
  t.is(docker('start', '-a', 'fresh').status, 0)
  t.is(docker('run', '--rm', '-v', '/bin/busybox:/bin/busybox', 'made', 'ls', '/replaced').stdout, 'new\n')
  t.is(digestOf(root), before, 'the data root of docker is as it was')
})

run("containerd's image store: the same, with the very blobs of the registry", async (t) => {
  const root = dataRoot(t, 'containerd')
  const before = digestOf(root)
  // Whatever it is at when it is interrupted: run again, it comes to the same end.
  const socket = `unix://${lab.host('m2').socket}`
  const first = spawn(SHOAL, ['-H', socket, 'migrate', 'docker', '--from', root], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  first.stdout.on('data', (text) => {
    if (String(text).includes('volume')) first.kill('SIGINT')
  })
  await new Promise((resolve) => first.once('close', resolve))
  let done = migrate('m2', root)
  // The daemon may still be taking back what was cut short.
  for (let runs = 2; done.status !== 0 && runs < 5; runs++) done = migrate('m2', root)
  t.is(done.status, 0, done.stderr)
  const snapshots = join(root, 'containerd/daemon/io.containerd.snapshotter.v1.overlayfs/snapshots')
  const uppers = new Map(
    readdirSync(snapshots).map((n) => [digestOf(join(snapshots, n, 'fs')), join(snapshots, n, 'fs')]),
  )
  const data = (await ask<{ DockerRootDir: string }>('m2', '/info')).DockerRootDir
  await checkSame(
    t,
    'm2',
    root,
    (id) => uppers.get(digestOf(join(data, 'image/containers', id, 'upper'))) ?? '/nowhere',
  )
  const made = await ask<ImageJson>('m2', '/images/made/json')
  const digests = made.RepoDigests
  t.is(digests.length, 2)
  // A registry would be given the manifest that it has.
  const blobs = join(root, 'containerd/daemon/io.containerd.content.v1.content/blobs/sha256')
  for (const d of digests) {
    const manifest = json<Manifest>(join(blobs, d.split(':').at(-1)!))
    t.is(manifest.config.digest, made.Id)
    for (const l of manifest.layers)
      t.deepEqual(
        readFileSync(join(data, 'image/blobs/sha256', l.digest.slice(7))),
        readFileSync(join(blobs, l.digest.slice(7))),
      )
  }
  t.is((await ask<ImageJson>('m2', '/images/base:1/json')).Id, made.Parent)
  t.regex(migrate('m2', root).stdout, /\n0 migrated, 20 already present, 0 skipped, 0 failed\./)
  t.is(digestOf(root), before)
})

run('damaged records leave their object, and what needs it, with the reason', async (t) => {
  const root = dataRoot(t, 'layers')
  const store = join(root, 'image/overlay2')
  const { Repositories } = json<Names>(join(store, 'repositories.json'))
  const container = (name: string): string =>
    readdirSync(join(root, 'containers')).find(
      (id) => json<ContainerJson>(join(root, 'containers', id, 'config.v2.json')).Name === `/${name}`,
    )!
  const [failed, fresh, heir] = [container('failed'), container('fresh'), container('heir')]
  writeFileSync(join(root, 'containers', failed, 'config.v2.json'), '{"ID": "')
  const host = json<object>(join(root, 'containers', fresh, 'hostconfig.json'))
  writeFileSync(
    join(root, 'containers', fresh, 'hostconfig.json'),
    `\ufeff${JSON.stringify({ ...host, LogConfig: { Type: 'gelf' } })}`,
  )
  rmSync(join(store, 'layerdb/mounts', heir), { recursive: true })
  rmSync(join(root, 'volumes/data/_data'), { recursive: true })
  const [, top] = json<ImageConfig>(join(store, 'imagedb/content/sha256', Repositories.made!['made:latest']!.slice(7)))
    .rootfs.diff_ids
  const layer = readdirSync(join(store, 'layerdb/sha256')).find(
    (l) => readFileSync(join(store, 'layerdb/sha256', l, 'diff'), 'utf8') === top,
  )!
  rmSync(join(store, 'layerdb/sha256', layer, 'tar-split.json.gz'))

  const done = migrate('m3', root)
  t.is(done.status, 1)
  const left = (name: string): string =>
    new RegExp(`^skipped .* ${name}: (.*)$`, 'm').exec(done.stderr)?.[1] ?? done.stderr
  t.regex(
    left('localhost:5000/team/made:1|made:latest|localhost:5000/team/made@\\S+'),
    /lacks .*tar-split.json.gz: pull or load the image again/,
  )
  t.regex(left('data'), /_data is missing$/)
  t.regex(left('web'), /^its image .* is damaged or gone$/)
  t.regex(left('beside'), /^its container .* is left$|^its container .* is not here$/)
  t.regex(left(failed.slice(0, 12)), /config.v2.json is not valid JSON/)
  t.regex(left('fresh'), /gelf/)
  t.is(left('heir'), 'its writable layer is gone')
  t.regex(done.stdout, /migrated {4}container {2}linked/)
  const names = (await ask<{ Names: string[] }[]>('m3', '/containers/json?all=1')).flatMap((c) => c.Names)
  t.deepEqual(names.filter((n) => n.lastIndexOf('/') === 0).sort(), ['/linked', '/old'])

  const foreign = dataRoot(t, 'containerd')
  for (const [args, why] of [
    [['--from', '/nowhere'], /there is no data root of dockerd at \/nowhere: name it with --from DIR/],
    [['--from', '/proc'], /\/proc is not a data root of dockerd/],
    [['--only', 'pods'], /"pods" is not one of images, volumes, networks, containers/],
    [['nothing'], /docker has nothing called nothing/],
  ] as const)
    t.regex(migrate('m3', foreign, ...args).stderr, why)
  // Names that are others' by now.
  const taken = migrate('m3', foreign, 'old')
  t.regex(
    taken.stderr,
    /container {2}old: another container is called old here: remove or rename that one, or use --rename/,
  )
  const renamed = migrate('m3', foreign, '--rename', 'old')
  t.is(renamed.status, 0, renamed.stderr)
  t.regex(renamed.stdout, /container {2}old: as old-docker/)
  t.regex(migrate('m3', foreign, '--rename', 'old').stdout, /\n0 migrated, 3 already present/)
})

run('without its databases the data of docker can still be had', async (t) => {
  const root = dataRoot(t, 'layers')
  for (const db of ['volumes/metadata.db', 'network/files/local-kv.db']) writeFileSync(join(root, db), 'torn')
  renameSync(join(root, 'image/overlay2'), join(root, 'image/btrfs'))
  const done = migrate('m3', root, '--dry-run', '--format', '{{.Kind}} {{.Name}} {{.Action}} {{.Note}}')
  t.regex(done.stdout, /^volume data migrate without its labels$/m)
  t.regex(
    done.stdout,
    /^volume labels, and volumes of plugins skip .*metadata.db is not a bolt database or is damaged/m,
  )
  t.regex(done.stdout, /^network all skip .*local-kv.db is not a bolt database/m)
  t.regex(
    done.stdout,
    /^image all skip dockerd keeps its images with the storage driver "btrfs".*use docker save and docker load$/m,
  )
  t.regex(done.stdout, /^container web skip its image is left: dockerd keeps/m)
})

run('while dockerd runs only the plan is shown', async (t) => {
  const root = dataRoot(t, 'layers')
  // Its lock is what dockerd is known by.
  const holder = spawn('flock', [join(root, 'volumes/metadata.db'), 'sh', '-c', 'echo held; exec cat'], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  await new Promise((resolve) => holder.stdout.once('data', resolve))
  const refused = migrate('m3', root)
  t.is(refused.status, 1)
  t.regex(
    refused.stderr,
    /^dockerd \(process \d+\) uses .*: stop it first, with "systemctl stop docker.socket docker.service"/,
  )
  t.is(migrate('m3', root, '--dry-run').status, 0)
  holder.stdin.end()
  await new Promise((resolve) => holder.once('exit', resolve))
  t.not(migrate('m3', root, 'memory').stderr, refused.stderr)
})
