// A stack's status, logs, history and rollback, alert receivers and metrics, through the commands on one host.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { LogSearchResult } from '../../src/dashboard/protocol.js'
import { netnsPath } from '../../src/lab/kernel.js'
import { runDashboard } from '../dashboard/client.js'
import { SMTP_LOGIN, startSmtpServer } from '../support/smtp-server.js'
import { ComposeFolder } from './compose-kit.js'
import { background, getInLab, METRICS_FLAGS, METRICS_PORT, startWebhook } from './monitoring.js'
import { docker, type LabHost, lab, ok, swarm, until, webImage } from './support.js'
import { SHOAL, shoal } from './updates.js'

const service = (image: string, script: string, more = ''): string =>
  `{image: ${image}, command: [sh, -c, '${script}; exec sleep 900'], stop_signal: KILL, deploy: {update_config: {monitor: 100ms}}${more}}`

test.serial('a stack is watched, read and rolled back as a whole; alerts and metrics are served', async (t) => {
  t.timeout(400_000)
  const l = await lab('imon', '10.93.40', 1, 0, METRICS_FLAGS)
  t.teardown(() => l.down())
  const [m1] = l.plan.hosts as [LabHost]
  const folder = new ComposeFolder(m1, { DOCKER_CONFIG: '/nonexistent' })
  const env = { ...process.env, DOCKER_HOST: `unix://${m1.socket}`, DOCKER_CONFIG: '/nonexistent' }
  const sees = (what: string, output: () => string | Promise<string>, pattern: RegExp): Promise<boolean> =>
    until(what, 120, async () => {
      const text = await output()
      if (!pattern.test(text)) throw new Error(text)
      return true
    })
  const watched = background(t, [SHOAL, 'status', '--watch'], env)
  await sees('the watch begins', watched, /m1 is not part of a swarm/)
  await swarm(l)
  const image = await webImage(l, m1)
  const deploy = async (services: Record<string, string>, more = ''): Promise<void> => {
    const lines = Object.entries(services).map(([name, text]) => `  ${name}: ${text}\n`)
    folder.write('stack.yaml', `version: "3.9"\nservices:\n${lines.join('')}${more}`)
    await folder.shoal('stack', 'deploy', '-c', 'stack.yaml', 's')
  }

  // a writes before and after b, which has a terminal.
  const shared = `, volumes: ['flag:/flag']`
  const a = service(
    image,
    'echo one; touch /flag/a; until [ -e /flag/b ]; do sleep 0.1; done; sleep 1; echo three',
    shared,
  )
  const b = service(
    image,
    'until [ -e /flag/a ]; do sleep 0.1; done; sleep 1; echo two; touch /flag/b',
    `${shared}, tty: true`,
  )
  const volumes = 'volumes: {flag: {}}\n'
  await deploy({ a, b }, volumes)
  await sees('three lines', () => folder.shoal('stack', 'logs', 's'), /three/)
  t.is(await folder.shoal('stack', 'logs', 's'), 's_a.1@m1 | one\ns_b.1@m1 | two\ns_a.1@m1 | three')
  t.is(await folder.shoal('stack', 'logs', '--grep', '^t', 's'), 's_b.1@m1 | two\ns_a.1@m1 | three')
  const followed = background(t, [SHOAL, 'stack', 'logs', '--follow', 's'], env)
  await sees('the logs are followed', followed, /three/)
  await deploy({ a: service(image, 'echo changed'), b, c: service(image, 'echo added') }, volumes)
  await sees('a new service is followed', followed, /s_c\.1@m1 \| added/)

  await ok(m1, 'service', 'create', '-d', '--name', 'big', '--reserve-memory', '1024g', image)
  await sees('the watch shows the problem', watched, /service big: 0 of 1 tasks run: no suitable node.*\n {4}for /)
  t.regex(
    await folder.shoal('stack', 'status', 's'),
    /^stack s: 3 services, 3 running tasks on 1 node\n[^!]*No problems/,
  )
  const { Problems } = JSON.parse((await shoal(m1, 'status', '--json')).stdout)
  t.like(Problems, [{ Kind: 'tasks_missing', Remedy: 'see shoal service explain big' }])

  const history = (): Promise<string> =>
    folder.shoal('stack', 'history', '--format', '{{.Revision}} {{.Description}}: {{.Changes}}', 's')
  const specs = (): Promise<string> => ok(m1, 'service', 'inspect', '-f', '{{json .Spec}}', 's_a', 's_b', 's_c')
  const [deployed, taskOfB] = [await specs(), await ok(m1, 'service', 'ps', '-q', 's_b')]
  await folder.shoal('stack', 'rollback', 's')
  t.is(await ok(m1, 'stack', 'services', '--format', '{{.Name}}', 's'), 's_a\ns_b')
  await folder.shoal('stack', 'rollback', 's', '2')
  t.is(await specs(), deployed)
  t.is(await ok(m1, 'service', 'ps', '-q', 's_b'), taskOfB)
  t.deepEqual((await history()).split('\n'), [
    '1 deploy: services: a, b',
    '2 deploy: a: Args, Mounts /flag; c: added',
    '3 rollback to 1: a: Args, Mounts /flag; c: removed',
    '4 rollback to 2: a: Args, Mounts /flag; c: added',
  ])
  // The stock client's deploys are revisions too.
  folder.write('token', 'x')
  folder.write(
    'stock.yaml',
    `version: "3.9"\nservices:\n  d: ${service(image, 'true', ', secrets: [token]')}\nsecrets: {token: {file: ./token}}\n`,
  )
  await ok(m1, 'stack', 'deploy', '-c', join(folder.path, 'stock.yaml'), 's')
  await folder.shoal('stack', 'rollback', '--detach', 's')
  t.regex(await history(), /\n5 update: d: added\n6 rollback to 4: d: removed$/)
  await ok(m1, 'secret', 'rm', 's_token')
  const refusal = async (...args: string[]): Promise<string> => {
    const { status, stderr } = await shoal(m1, ...args)
    return status === 1 ? stderr : `status ${status}`
  }
  t.regex(await refusal('stack', 'rollback', 's'), /revision 5, which needs .*: secret s_token\. Nothing was changed/)
  t.regex(await refusal('stack', 'rollback', 's', '9'), /no revision "9"; its revisions are 1, 2, 3, 4, 5, 6/)
  for (const verb of ['status', 'logs', 'history'])
    t.regex(await refusal('stack', verb, 'x'), /Nothing found in stack: x/)

  const webhook = await startWebhook(t, l)
  const added = await docker(m1, ['alert', 'add', 'ops', '--format', 'ntfy', '--webhook', '-'], {
    docker: SHOAL,
    input: `\ufeff${webhook.url}/hunter2\r\n`,
  })
  t.is(added.status, 0, added.stderr)
  await folder.shoal('alert', 'test')
  await sees('the test message', () => webhook.bodies('/hunter2').join(), /This is a test message from m1/)
  t.regex(await folder.shoal('alert', 'ls'), /\nops +ntfy +10\.93\.40\.254:8080 +(ok|\d pending)$/)
  await folder.shoal('alert', 'add', 'phone', '--severity', 'critical', '--webhook', `${webhook.url}/phone`)
  t.regex(await folder.shoal('alert', 'ls'), /\nphone +json +critical /)
  const smtp = await startSmtpServer(t, { prefix: ['nsenter', `--net=${netnsPath(m1.netns)}`] })
  for (const [scheme, port] of Object.entries({ smtp: smtp.ports.starttls, smtps: smtp.ports.implicitTls })) {
    const server = ['--smtp', `${scheme}://127.0.0.1:${port}`, '--smtp-ca', smtp.ca.certFile]
    const login = ['--smtp-username', SMTP_LOGIN.username, '--smtp-password-stdin']
    const { stderr } = await docker(m1, ['alert', 'add', scheme, '--email', 'ops@example.test', ...server, ...login], {
      docker: SHOAL,
      input: `\ufeff${SMTP_LOGIN.password}\r\n`,
    })
    t.is(stderr, '')
  }
  await folder.shoal('alert', 'test', 'smtp', 'smtps')
  t.like(await smtp.received('This is a test message from m1'), { isEncrypted: true, to: ['ops@example.test'] })
  t.regex(await folder.shoal('alert', 'ls'), /\nsmtps +email +warning +ops@example\.test via 127\.0\.0\.1:\d+ /)
  const silence = await folder.shoal(
    'alert',
    'silence',
    '--service',
    'big',
    '--duration',
    '3d',
    '--comment',
    'new hosts',
  )
  t.regex(await folder.shoal('alert', 'silences'), /\n\w+ +service big +\S+ +new hosts$/)
  await sees('the silence is shown', watched, /, critical, silenced \(/)
  await folder.shoal('alert', 'unsilence', silence)
  await folder.shoal('alert', 'rm', 'ops', 'phone', 'smtp', 'smtps')
  t.notRegex(readFileSync(m1.log, 'utf8'), /hunter2/)

  // The line is before the first of these times, and after the second.
  const { client } = await runDashboard(t, ['-H', `unix://${m1.socket}`, 'dashboard'])
  for (const around of [new Date(), new Date(Date.now() - 3_600_000)]) {
    const search = await client.open(`/api/log-search?source=stack/*&grep=t.o&since=2h&around=${around.toISOString()}`)
    await search.closed
    const { lines, errors } = JSON.parse(search.messages[0]!) as LogSearchResult
    t.deepEqual([errors, lines.map(({ source, text }) => `${source} ${text.trim()}`)], [[], ['s_b.1@m1 two']])
  }

  const metrics = await getInLab(l, `http://${m1.address}:${METRICS_PORT}/metrics`)
  for (const pattern of [
    /^shoal_problems\{kind="tasks_missing"\} 1$/m,
    /^shoal_service_tasks\{service="big",state="pending"\} 1$/m,
    /^shoal_service_memory_usage_bytes\{service="s_b",node="m1"\} [1-9]/m,
    /^shoal_node_network_receive_bytes_total\{node="m1",device="eth0"\} [1-9]/m,
    /^shoal_certificate_expiry_timestamp_seconds\{type="node"\} \d{10}$/m,
    /^shoal_raft_commit_duration_seconds_count [1-9]/m,
  ])
    t.regex(metrics, pattern)
})
