// A service whose images are in no registry, and whose volume is a dump, is verified and then rebuilt on new hosts.
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { netnsPath } from '../../src/lab/kernel.js'
import { run } from '../support/run.js'
import { requireProgram } from '../support/skip.js'
import { DEFAULT_TIMEOUTS } from '../support/timeouts.js'
import { backupProblems, daemonLogs, fails, inTask, savedKey, shoal, succeeds } from './backup-kit.js'
import { type Lab, type LabHost, lab, running, swarm, until, webImage } from './support.js'

const IMAGE = 'local.invalid/app:1'
let l: Lab
let dir: string

test.before(async () => {
  requireProgram('restic')
  dir = mkdtempSync('/var/tmp/backup-rebuild-')
  l = await lab('ibr', '10.93.23', 2, 1)
})
test.afterEach.always((t) => {
  if (!t.passed) t.log(daemonLogs(l).slice(-12_000))
})
test.after.always(async () => {
  await l?.down()
  if (dir) rmSync(dir, { recursive: true, force: true })
})

/** The page that a client outside of the cluster gets from the routing mesh; "" if there is no answer. */
async function visit(host: LabHost): Promise<string> {
  const get = ['timeout', '2', 'busybox', 'wget', '-Y', 'off', '-qO-', `http://${host.address}:8080/page`]
  return (await run('nsenter', [`--net=${netnsPath(l.plan.switchNetns)}`, ...get])).stdout.trim()
}

test('the target alone brings back a service with its images, and it serves only after its dump is loaded', async (t) => {
  t.timeout(900_000)
  const [m1, m2, w1] = ['m1', 'm2', 'w1'].map((name) => l.host(name)) as [LabHost, LabHost, LabHost]
  const target = join(dir, 'target')
  await swarm({ plan: { hosts: [m1] } }, DEFAULT_TIMEOUTS)
  const base = await webImage(l, m1)
  const labels = {
    'shoal.backup.command': 'cat /data/page',
    'shoal.backup.restore-command': 'echo empty >/data/page; until [ -e /go ]; do sleep 0.1; done; cat >/data/page',
    'shoal.backup.verify-command': 'grep -q saved dump || { echo "no rows" >&2; exit 3; }',
  }
  const services = {
    web: {
      image: IMAGE,
      entrypoint: 'httpd -f -h /data',
      ports: ['8080:80'],
      volumes: ['data:/data'],
      stop_grace_period: '0s',
    },
    published: { image: base, deploy: { replicas: 0 } },
  }
  writeFileSync(join(dir, 'stack.yaml'), JSON.stringify({ services, volumes: { data: { labels } } }))
  for (const version of [1, 2]) {
    await succeeds(m1, ['build', '-q', '-t', IMAGE, '-'], `FROM ${base}\nRUN echo ${version} >/version`)
    await succeeds(m1, ['stack', 'deploy', '--detach=false', '--compose-file', join(dir, 'stack.yaml'), 'app'])
  }
  const key = savedKey(await shoal(m1, ['backup', 'target', 'add', 'main', target]))

  await inTask(m1, 'app_web', 'echo wrong >/data/page')
  t.regex(await succeeds(m1, ['backup', 'run', 'app_data']), /swarm state: Saved backup .* with 2 images/)
  await fails(m1, ['backup', 'verify', 'app_data'], /app_data on m1: the verify command exited with status 3: no rows/)
  t.regex((await backupProblems(m1)).join(), /^backup_verification_failed: /)
  await inTask(m1, 'app_web', 'echo saved >/data/page')
  await succeeds(m1, ['backup', 'run', 'app_data'])
  await succeeds(m1, ['backup', 'verify', 'app_data'])
  t.regex(await succeeds(m1, ['backup', 'ls', '--format', '{{.LastVerified}}', 'app_data']), /^20/)
  t.deepEqual(await backupProblems(m1), [])
  t.deepEqual(readdirSync(join(m1.dataRoot, 'backup-scratch')), [])

  await l.kill(m1)
  const rebuild = succeeds(m2, ['backup', 'rebuild', '--advertise-addr', m2.address, '--key-file', '-', target], key)
  await Promise.race([rebuild, inTask(m2, 'app_web', 'grep empty /data/page')])
  t.is(await visit(m2), '')
  for (const name of ['web', 'app_web', 'tasks.web'])
    t.is(
      await inTask(m2, 'app_web', `wget -Y off -qO- http://${name}/page`),
      'empty',
      'a restore command reaches its task',
    )
  t.is(await inTask(m2, 'app_web', 'touch /go; cat /version'), '2')
  t.notRegex(await rebuild, /WARNING/)
  t.regex(await rebuild, /Image restored.*Swarm of .*The services are starting.*Image restored/s)
  t.is(await until('the page is served', 60, () => visit(m2)), 'saved')

  const token = await succeeds(m2, ['swarm', 'join-token', '-q', 'worker'])
  await succeeds(w1, ['swarm', 'join', '--token', token, m2.address])
  const previous = await succeeds(m2, [
    'service',
    'inspect',
    '--format',
    '{{.PreviousSpec.TaskTemplate.ContainerSpec.Image}}',
    'app_web',
  ])
  await succeeds(m2, ['service', 'create', '-qd', '--name', 'old', '--constraint', 'node.role==worker', previous])
  await running(m2, 'old', 1, 120)
  t.is(await inTask(m2, 'old', 'cat /version'), '1')
})
