// node build/test/integration/data-root.make.js SHOALD OUT.tar.gz: a small data root as a release leaves it when it is stopped, with
// something of everything in it, for data-root.test.ts. SHOALD is that release's bin/shoald. All that is in it is made here.
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { KEPT_LAB, knownOf } from './data-root.js'
import { BACKUP_TARGET, createProject, GROUP, PROJECT_FILE } from './data-root-project.js'
import { clock, docker, Lab, labDir, ok, running, until } from './support.js'

const [shoald, out] = process.argv.slice(2).map((path) => resolve(path))
if (!shoald || !out) throw new Error('usage: data-root.make.js SHOALD OUT.tar.gz')
const l = await Lab.up({ ...KEPT_LAB, engine: shoald, engineFlags: [] }, clock, () => {})
try {
  const h = l.plan.hosts[0]!
  const dir = labDir(KEPT_LAB.name)
  const image = `${l.plan.registry}/tiny`
  const rootfs = join(dir, 'plugin/rootfs')
  mkdirSync(join(rootfs, 'data'), { recursive: true })
  execFileSync('musl-gcc', ['-static', '-Os', '-s', '-o', join(rootfs, 'tiny'), 'test/data/tiny.c'])
  const tar = execFileSync('tar', ['-C', rootfs, '--owner=0', '--group=0', '-c', '.'])
  await docker(h, ['import', '-c', 'ENTRYPOINT ["/tiny"]', '-c', 'LABEL kept=yes', '-', `${image}:1`], { input: tar })
  await ok(h, 'push', `${image}:1`)

  await ok(h, 'network', 'create', '--subnet', '10.77.0.0/24', '--label', 'kept=yes', 'front')
  await ok(h, 'volume', 'create', '--label', 'kept=yes', 'kept')
  await ok(
    h,
    'run',
    '--name',
    'writer',
    '-v',
    'kept:/data',
    '-d',
    `${image}:1`,
    'write',
    '/data/note',
    'kept in a volume',
  )
  await until('the volume has its file', 60, async () => existsSync(join(h.dataRoot, 'volumes/kept/_data/note')))
  await ok(h, 'run', '--name', 'layer', '-d', `${image}:1`, 'write', '/data/layer', 'kept in a layer')
  await ok(h, 'commit', 'layer', `${image}:2`)
  await docker(h, ['run', '--name', 'said', `${image}:1`, 'say', 'kept in a log', '3'])
  await ok(h, 'create', '--name', 'fresh', '--memory', '64m', '-p', '8081:80', `${image}:2`, 'say', 'hello')
  const policy = ['--restart', 'always', '--network', 'front', '--network-alias', 'reader', '-v', 'kept:/data:ro']
  await ok(h, 'run', '--name', 'always', ...policy, '-d', `${image}:1`, 'show', '/data/note')
  await ok(
    h,
    'run',
    '--name',
    'joined',
    '--restart',
    'always',
    '--network',
    'container:always',
    '-d',
    `${image}:1`,
    'show',
    '/tiny',
  )
  await ok(h, 'run', '--name', 'stopped', '--restart', 'unless-stopped', '-d', `${image}:1`, 'show', '/tiny')
  await ok(h, 'stop', 'stopped')
  const plugin = {
    description: 'kept',
    interface: { types: ['docker.volumedriver/1.0'], socket: 'x.sock' },
    entrypoint: ['/tiny', 'show', '/tiny'],
  }
  writeFileSync(join(dirname(rootfs), 'config.json'), JSON.stringify(plugin))
  await ok(h, 'plugin', 'create', 'kept/plugin', dirname(rootfs))

  await ok(h, 'swarm', 'init', '--advertise-addr', h.address)
  await docker(h, ['secret', 'create', 'kept-secret', '-'], { input: 'kept in a secret\n' })
  await docker(h, ['config', 'create', 'kept-config', '-'], { input: 'kept in a config\n' })
  await ok(h, 'network', 'create', '-d', 'overlay', '--attachable', 'back')
  const files = ['--secret', 'kept-secret', '--config', 'source=kept-config,target=/config']
  await ok(
    h,
    'service',
    'create',
    '-d',
    '--name',
    'svc',
    '--network',
    'back',
    ...files,
    `${image}:1`,
    'show',
    '/run/secrets/kept-secret',
    '/config',
  )
  await running(h, 'svc', 1, 60)
  const shoal = join(dirname(shoald), 'shoal')
  const project = await createProject(shoal, h, `${image}:1`)
  writeFileSync(join(dir, 'm1', PROJECT_FILE), JSON.stringify(project, null, 1))
  execFileSync(shoal, ['-H', `unix://${h.socket}`, 'swarm', 'backup', join(dir, 'm1/backup')], { stdio: 'inherit' })

  writeFileSync(join(dir, 'm1/known.json'), JSON.stringify(await knownOf(h), null, 1))
  process.kill(l.daemonPid(h), 'SIGTERM')
  await until('the daemon ends', 60, async () => !l.isUp(h))
  // Killing the host unmounts the image of the sized volume.
  await l.kill(h, { flushes: true })
  for (const group of [GROUP, 'staging_data.group'])
    execFileSync('fallocate', ['--dig-holes', join(h.dataRoot, 'volumes', group, 'volume.img')])
  // Random bytes that only take room; they are put aside again.
  execFileSync('tar', [
    '-C',
    join(dir, 'm1'),
    '--sort=name',
    '--sparse',
    '--numeric-owner',
    '--xattrs',
    '--xattrs-include=*',
    '--exclude=*.reserve',
    '--exclude=*.removals',
    '--exclude=cache',
    '--exclude=backup-cache',
    '-czf',
    out,
    'data',
    'known.json',
    'backup',
    PROJECT_FILE,
    BACKUP_TARGET,
  ])
  process.stdout.write(`${out}: ${readFileSync(out).length} bytes\n`)
} finally {
  await l.down()
}
