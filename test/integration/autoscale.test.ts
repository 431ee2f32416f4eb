// A busy service on a follower scales up, and keeps its count through rollbacks and deploys of both clients.
import { join } from 'node:path'
import test from 'ava'
import { ComposeFolder } from './compose-kit.js'
import { call, docker, type LabHost, lab, ok, running, swarm, until, webImage } from './support.js'

interface Usage {
  IntervalSeconds: number
  Samples: { Time: string; CPUs: number; MemoryBytes: number }[]
}

test('a busy service scales up, and neither client resets its count or loses its rollback target', async (t) => {
  t.timeout(480_000)
  const l = await lab('iasc', '10.93.125', 2, 0)
  t.teardown(() => l.down())
  const [m1, m2] = l.plan.hosts as [LabHost, LabHost]
  const folder = new ComposeFolder(m2, { DOCKER_CONFIG: '/nonexistent' })
  t.teardown(() => folder.remove())
  await swarm(l)
  const image = await webImage(l, m2)
  // The limit keeps the load small, and the target is low enough for any share that a busy machine leaves.
  const write = (release: number): void =>
    folder.write(
      'stack.yaml',
      `services:
  web:
    image: ${image}
    command: [sh, -c, "while :; do :; done"]
    stop_signal: SIGKILL
    deploy:
      labels: {shoal.autoscale: "min=1,max=3,cpu=10", release: "${release}"}
      resources: {reservations: {cpus: "0.01"}, limits: {cpus: "0.05"}}
      placement: {constraints: [node.hostname==${m2.name}]}
      update_config: {monitor: 200ms}
      rollback_config: {monitor: 200ms}
`,
    )
  const dockerDeploy = (): Promise<string> =>
    ok(m2, 'stack', 'deploy', '--detach', '-c', join(folder.path, 'stack.yaml'), 'app')
  const shoalDeploy = async (): Promise<string> => {
    const result = await folder.start('stack', 'deploy', '--detach', '-c', 'stack.yaml', 'app').end
    t.is(result.status, 0, result.stderr)
    return result.stderr
  }
  const inspect = (format: string): Promise<string> => ok(m1, 'service', 'inspect', '-f', format, 'app_web')
  const STATE = '{{.Spec.Mode.Replicated.Replicas}} {{.Spec.Labels.release}}'
  for (const release of [1, 2]) {
    write(release)
    await dockerDeploy()
  }

  await running(m1, 'app_web', 3, 240)
  t.is(await ok(m1, 'service', 'ls', '--format', '{{.Replicas}}'), '3/3')
  t.is(await folder.shoal('service', 'ls', '--format', '{{.Replicas}}'), '3/3')
  const explained = await folder.shoal('service', 'explain', 'app_web')
  t.regex(explained, /scaled from 1 to \d: CPU \d+% \(target 10%; tasks: 1 measured\): above the target/)
  t.regex(explained, /last evaluation: \S+Z /)
  for (const query of ['service=app_web', `node=${m2.name}`]) {
    const usage = await until(`the usage of ${query} is known`, 120, async () => {
      const found = await call<Usage>(m2.socket, 'GET', `/shoal/usage?${query}`)
      return found.Samples.some((s) => s.CPUs > 0 && s.MemoryBytes > 0) && found
    })
    t.is(usage.IntervalSeconds, 15)
  }
  await t.throwsAsync(call(m2.socket, 'GET', '/shoal/usage?service=nothing'), { message: /nothing not found/ })

  await ok(m2, 'service', 'rollback', '--detach', 'app_web')
  t.is(await inspect(STATE), '3 1')
  await dockerDeploy()
  t.is(await inspect(STATE), '3 2')
  // Docker's client waits until as many tasks run as the spec shows.
  await ok(m2, 'service', 'update', '--quiet', '--label-add', 'release=3', 'app_web')
  t.is(await inspect(STATE), '3 3')
  t.regex(await shoalDeploy(), /app_web {2}Updating/)
  t.is(await inspect(STATE), '3 2')
  t.notRegex(await shoalDeploy(), /Updating/)

  const scaled = await docker(m2, ['service', 'scale', '--detach', 'app_web=1'])
  t.not(scaled.status, 0)
  t.regex(scaled.stderr, /is autoscaled and cannot be scaled to 1/)
  await folder.shoal('service', 'update', '--detach', '--autoscale', 'max=2,cpu=10', 'app_web')
  const off = await folder.start('service', 'update', '--detach', '--autoscale', 'none', 'app_web').end
  t.regex(off.stderr, /no longer autoscaled, and keeps its 2 replicas/)
  await running(m1, 'app_web', 2, 120)
})
