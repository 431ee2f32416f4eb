import type { ExecutionContext } from 'ava'
import { until } from '../support/until.js'
import type { Turns } from './shared-host.js'

const project = (last: string): string => `
services:
  db:
    image: busybox
    init: true
    command: sh -c 'sleep 1; echo ready >/tmp/index.html; exec httpd -f -h /tmp'
    healthcheck: {test: [CMD, wget, -qO-, 'http://127.0.0.1'], interval: 200ms, retries: 200}
  app:
    image: busybox
    init: true
    command: sleep 1000
    depends_on: {db: {condition: service_healthy}}
    volumes: [shared:/shared, /own]
    secrets: [token]
    pre_start:
      - command: sh -c 'wget -qO- http://db >>/shared/runs'
      - {command: cp /run/secrets/token /own, per_replica: true}
      - command: sh -c '${last}'
  web: {image: busybox, init: true, command: sleep 1000, depends_on: [app]}
volumes: {shared: }
secrets: {token: {environment: TOKEN}}
`

/** When hooks run, and what is left of those that fail or are interrupted. */
export async function preStart(t: ExecutionContext, h: Turns): Promise<void> {
  const shoal = (args: string): Promise<string> => h.does(t, 'shoal', args)
  const hooks = async (): Promise<{ State: string; Command: string }[]> =>
    h.call('GET', `/containers/json?all=1&filters=${encodeURIComponent('{"label":["com.docker.compose.hook"]}')}`)
  h.write('compose.yaml', project('true'))
  await shoal('up -d')
  await shoal('up -d --scale app=2')
  t.is(await shoal('exec -T --index 2 app cat /shared/runs /own/token'), 'ready\nhush')
  await shoal('stop app')
  await shoal('start app')
  t.is(await shoal('exec -T app cat /shared/runs'), 'ready\nready')
  t.deepEqual(await hooks(), [])

  h.write('compose.yaml', project('exec sleep 999'))
  for (const args of ['up -d', 'up']) {
    const up = h.start('shoal', args)
    await until('the hook runs', async () =>
      (await hooks()).some((c) => c.State === 'running' && c.Command.includes('999')),
    )
    up.running.kill('SIGINT')
    t.is((await up.done).status, 130, args)
    t.deepEqual(await hooks(), [], args)
  }

  h.write('compose.yaml', project('echo no table; exit 3'))
  t.regex((await h.run('shoal', ['up'])).out, /app pre_start\[2\] -> +\| no table/)
  const failed = await h.run('shoal', ['up', '-d'])
  t.is(failed.status, 1)
  t.regex(failed.err, /services\.app\.pre_start\[2\]: exited with code 3: no table/)
  t.deepEqual(
    Object.entries(await h.ids()).flatMap(([name, state]) => (state.endsWith('running') ? name : [])),
    ['/turns-db-1'],
  )
  t.is((await hooks()).length, 1)
  await shoal('down -v')
  t.deepEqual(await h.ids(), {})
}
