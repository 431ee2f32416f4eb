// Stack files on a real swarm: host options, schedules, changed networks and volumes, and a deploy directly after `rm`.
import { join } from 'node:path'
import test from 'ava'
import { ComposeFolder } from './compose-kit.js'
import { docker, type Lab, type LabHost, lab, ok, type Result, swarm, until, webImage } from './support.js'

let l: Lab
let m1: LabHost
let w1: LabHost
let folder: ComposeFolder
let image: string

test.before(async (t) => {
  t.timeout(240_000)
  l = await lab('istko', '10.92.171', 1, 1)
  ;[m1, w1] = l.plan.hosts as [LabHost, LabHost]
  folder = new ComposeFolder(m1, { DOCKER_CONFIG: '/nonexistent' })
  image = await webImage(l, m1)
  await swarm(l)
})
test.after.always(async () => {
  folder?.remove()
  await l?.down()
})

/** Deploys a stack with one service, `app`. */
function deploy(client: 'shoal' | 'docker', stack: string, keys: string, rest = ''): Promise<Result> {
  folder.write('stack.yaml', `services:\n  app: {image: "${image}", ${keys}}\n${rest}`)
  return client === 'shoal'
    ? folder.start('stack', 'deploy', '-c', 'stack.yaml', stack).end
    : docker(m1, ['stack', 'deploy', '--detach', '-c', join(folder.path, 'stack.yaml'), stack])
}
const on = (host: LabHost): string =>
  `deploy: {update_config: {monitor: 200ms}, placement: {constraints: [node.hostname==${host.name}]}}`
const containerOf = (host: LabHost, service: string): Promise<string> =>
  until(`${service} runs`, 120, () =>
    ok(host, 'ps', '-q', '--filter', `label=com.docker.swarm.service.name=${service}`),
  )
const SLEEPS = 'init: true, command: sleep 1000'

test.serial('host options reach the container, and are removed with their keys', async (t) => {
  t.timeout(240_000)
  folder.write('profile.json', '{"defaultAction": "SCMP_ACT_ALLOW"}')
  const options = `shm_size: 128m, tmpfs: ["/scratch:size=2m,exec,uid=7"], devices: ["/dev/zero:/dev/mine"], pid: host,
    security_opt: ["no-new-privileges:true", "seccomp=profile.json"], ports: ["127.0.0.1:18099:80"]`
  const first = await deploy('shoal', 'opt', `${SLEEPS}, ${on(m1)}, ${options}`)
  t.is(first.status, 0, first.stderr)
  t.notRegex(first.stderr, /WARNING/)
  const id = await containerOf(m1, 'opt_app')
  const seen = await ok(m1, 'exec', id, 'sh', '-c', 'cat /proc/mounts /proc/self/status; ls /dev/mine')
  t.regex(seen, /\/dev\/shm tmpfs .*size=131072k/)
  t.regex(seen, /\/scratch tmpfs (?!.*noexec).*size=2048k.*uid=7/)
  t.regex(seen, /NoNewPrivs:\s+1/)
  t.is(await ok(m1, 'inspect', '-f', '{{.HostConfig.PidMode}}', id), 'host')
  t.is(await ok(m1, 'port', id), '80/tcp -> 127.0.0.1:18099')
  t.regex((await deploy('shoal', 'opt', `${SLEEPS}, ${on(m1)}, ${options}`)).stderr, /opt_app {2}Unchanged/)

  t.is((await deploy('shoal', 'opt', `${SLEEPS}, ${on(m1)}`)).status, 0)
  t.regex(await ok(m1, 'exec', await containerOf(m1, 'opt_app'), 'cat', '/proc/mounts'), /\/dev\/shm .*size=65536k/)
})

test.serial('the label shoal.schedule schedules a job with either client, and a bad one is refused', async (t) => {
  t.timeout(240_000)
  const job = (cron: string): string =>
    `command: "true", deploy: {mode: replicated-job, labels: {shoal.schedule: "${cron}"}}`
  const cron = (): Promise<string> => folder.shoal('service', 'inspect', '-f', '{{.Spec.Schedule.Cron}}', 'job_app')
  const made = await deploy('docker', 'job', job('0 3 29 2 *'))
  t.is(made.status, 0, made.stderr)
  t.is(await cron(), '0 3 29 2 *')
  const changed = await deploy('shoal', 'job', job('0 4 29 2 *'))
  t.is(changed.status, 0, changed.stderr)
  t.regex(changed.stderr, /job_app {2}Scheduled/)
  for (const client of ['docker', 'shoal'] as const) {
    const refused = await deploy(client, 'job', job('at night'))
    t.not(refused.status, 0)
    t.regex(refused.stderr, /"at night"/)
  }
  t.is(await cron(), '0 4 29 2 *')
  t.is(await ok(m1, 'service', 'ps', '-q', 'job_app'), '', 'it has not run')
})

test.serial('a changed network or volume is refused, also when only a worker still has the volume', async (t) => {
  t.timeout(240_000)
  const app = `${SLEEPS}, ${on(w1)}, volumes: ["data:/data"]`
  const objects = (internal: boolean, size: string): string =>
    `networks: {default: {internal: ${internal}}}
volumes: {data: {driver_opts: {type: tmpfs, device: tmpfs, o: size=${size}}}}`
  const first = await deploy('shoal', 'obj', app, objects(false, '1m'))
  t.is(first.status, 0, first.stderr)
  t.regex((await deploy('shoal', 'obj', app, objects(false, '1m'))).stderr, /^ Service obj_app {2}Unchanged\n$/)
  const network = await deploy('shoal', 'obj', app, objects(true, '1m'))
  t.is(network.status, 1)
  t.regex(network.stderr, /network obj_default differs from the file \(internal false -> true\)/)
  await folder.shoal('stack', 'rm', 'obj')
  const volume = await deploy('shoal', 'obj', app, objects(true, '2m'))
  t.is(volume.status, 1)
  t.regex(volume.stderr, /volume obj_data on w1 differs from the file \(driver_opts\.o\)/)
  t.is(await ok(m1, 'network', 'ls', '-q', '--filter', 'name=obj_'), '', 'nothing was created')
})

test.serial('a stack is deployed again while the tasks of its removal still stop', async (t) => {
  t.timeout(240_000)
  // Without an init process, sleep ignores SIGTERM for the whole grace period.
  const app = `command: sleep 1000, stop_grace_period: 2s, ${on(m1)}`
  const network = 'networks: {default: {ipam: {config: [{subnet: 10.77.7.0/24}]}}}'
  t.is((await deploy('docker', 'again', app, network)).status, 0)
  for (const client of ['docker', 'shoal'] as const) {
    const old = await containerOf(m1, 'again_app')
    await ok(m1, 'stack', 'rm', 'again')
    const r = await deploy(client, 'again', app, network)
    t.is(r.status, 0, r.stderr)
    await until('only the new task runs', 120, async () => !(await containerOf(m1, 'again_app')).includes(old))
  }
})
