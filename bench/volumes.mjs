// npm run bench -- volumes [--mb 1000] [--files 100000]: moves a volume with one large file, and one with many small files, between two
// hosts of a lab. rsync -aHAX copies the same data between the same hosts, over SSH (SSHD names the server), followed by a flush. During
// a second move, 1 % of the data changes just before the task stops. The downtime is from its exit until its successor runs.
import { execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { closeSync, mkdirSync, openSync, statSync, writeFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { call, docker, header, image, peakMemory, running, SHOALD, swarm, until, withLab } from './lib.mjs'

const { values } = parseArgs({
  options: { mb: { type: 'string', default: '1000' }, files: { type: 'string', default: '100000' } },
})
const [mb, files] = [values.mb, values.files].map(Number)
const SSHD = process.env.SSHD ?? '/usr/sbin/sshd'
const PAGE = 8192
const smallFile = (root, i) => join(root, String(i % 100), String(i))

const DATA = {
  large: {
    title: `one file of ${mb} MB`,
    fill(root) {
      const fd = openSync(join(root, 'table'), 'w')
      for (let i = 0; i < mb; i++) writeSync(fd, randomBytes(1e6))
      closeSync(fd)
    },
    change(root) {
      const fd = openSync(join(root, 'table'), 'r+')
      for (let at = 0; at + PAGE <= mb * 1e6; at += 100 * PAGE) writeSync(fd, randomBytes(PAGE), 0, PAGE, at)
      closeSync(fd)
    },
  },
  small: {
    title: `${files} files of 1 kB`,
    fill(root) {
      for (let i = 0; i < 100; i++) mkdirSync(join(root, String(i)))
      for (let i = 0; i < files; i++) writeFileSync(smallFile(root, i), randomBytes(1000))
    },
    change(root) {
      for (let i = 0; i < files; i += 101) writeFileSync(smallFile(root, i), randomBytes(1000))
    },
  },
}

// After SIGTERM the task waits for the changes, so that all of them fall into the downtime.
const TASK = `trap 'touch /sync/stopping; while [ -e /sync/hold ]; do sleep 0.01; done; touch /sync/stopped; exit' TERM
touch /sync/started; sleep 1d & wait`

async function seconds(fn) {
  const begun = performance.now()
  await fn()
  return (performance.now() - begun) / 1000
}

header('volume moves')
await withLab(
  { name: 'bvol', subnet: '10.93.12', managers: 1, workers: 2, engine: SHOALD, engineFlags: [] },
  async (lab) => {
    const [m1, w1, w2] = lab.plan.hosts
    await swarm(lab)
    const web = await image(lab, m1)
    for (const host of [w1, w2]) docker(host, 'pull', '-q', web)
    const { dir } = lab.plan
    const inNet = (host, ...args) => ['nsenter', [`--net=/run/netns/${host.netns}`, ...args]]
    const flush = () => execFileSync('sync', ['-f', dir])
    for (const key of ['host', 'client']) execFileSync('ssh-keygen', ['-qt', 'ed25519', '-N', '', '-f', join(dir, key)])
    const settings = [
      `ListenAddress=${w1.address}`,
      `AuthorizedKeysFile=${dir}/client.pub`,
      'StrictModes=no',
      'PidFile=none',
    ]
    // sshd's directory for privilege separation, which only its systemd unit creates.
    mkdirSync('/run/sshd', { recursive: true })
    const sshd = spawn(
      ...inNet(w1, SSHD, '-D', '-f', '/dev/null', '-h', join(dir, 'host'), ...settings.flatMap((s) => ['-o', s])),
      { stdio: 'ignore' },
    )
    const ssh = `ssh -F /dev/null -i ${dir}/client -o UserKnownHostsFile=${dir}/known -o StrictHostKeyChecking=accept-new -o LogLevel=error`
    try {
      for (const [name, { title, fill, change }] of Object.entries(DATA)) {
        const dataOn = (host) => join(host.dataRoot, 'volumes', name, '_data')
        const sync = join(dir, `sync-${name}`)
        const timeOf = (file) => statSync(join(sync, file), { throwIfNoEntry: false })?.mtimeMs ?? 0
        const volume = () => call(m1.socket, 'GET', `/shoal/volumes/${name}`)
        const begin = (to) => call(m1.socket, 'POST', `/shoal/volumes/${name}/move?node=${to.name}`)
        const moved = async (begunMs) => {
          await until('the task runs again', 600, async () => timeOf('started') > begunMs)
          const { LastMove } = await volume()
          if (LastMove.Error) throw new Error(LastMove.Error)
        }
        mkdirSync(sync)
        docker(w1, 'volume', 'create', name)
        fill(dataOn(w1))
        await until('the managers know the volume', 60, volume)
        const mounts = ['--mount', `src=${name},dst=/data`, '--mount', `type=bind,src=${sync},dst=/sync`]
        docker(
          m1,
          'service',
          'create',
          '-d',
          '--name',
          name,
          '--stop-grace-period',
          '5m',
          ...mounts,
          web,
          'sh',
          '-c',
          TASK,
        )
        await running(m1, name, 1, 120)

        flush()
        const rsync = await seconds(() => {
          execFileSync(
            ...inNet(
              w2,
              'rsync',
              '-aHAX',
              '--numeric-ids',
              `--rsh=${ssh}`,
              `${w1.address}:${dataOn(w1)}/`,
              join(dir, `rsync-${name}`),
            ),
          )
          flush()
        })
        const source = await peakMemory({ lab, host: w1 }, () =>
          peakMemory({ lab, host: w2 }, () =>
            seconds(async () => {
              const begunMs = Date.now()
              await begin(w2)
              await moved(begunMs)
            }),
          ),
        )
        const target = source.result

        writeFileSync(join(sync, 'hold'), '')
        const begunMs = Date.now()
        await begin(w1)
        await until('the task is stopping', 600, async () => timeOf('stopping') > begunMs)
        change(dataOn(w2))
        execFileSync('rm', [join(sync, 'hold')])
        await moved(begunMs)
        const downtime = (timeOf('started') - timeOf('stopped')) / 1000
        console.log(
          `${title}: move ${target.result.toFixed(1)} s, rsync ${rsync.toFixed(1)} s (${(target.result / rsync).toFixed(2)} times); ` +
            `downtime with 1 % changed ${downtime.toFixed(1)} s; daemons at most ${source.megabytes.toFixed(0)} MB (source), ${target.megabytes.toFixed(0)} MB (target)`,
        )
      }
    } finally {
      sshd.kill()
    }
  },
)
