// `up --exit-code-from` for a service that waits for others, and `up` with a container that keeps restarting.
import type { ExecutionContext } from 'ava'
import { CTRL_C } from '../support/terminal.js'
import { until } from '../support/until.js'
import type { Turns } from './shared-host.js'

export async function exitCodeFrom(t: ExecutionContext, h: Turns): Promise<void> {
  t.teardown(() => h.run('shoal', ['down', '-t', '0']).then(() => {}))
  const up = (migrationCode: number, testCode: number) => {
    h.write(
      'compose.yaml',
      `services:
  migrate: {image: busybox, command: sh -c "exit ${migrationCode}"}
  tests:
    image: busybox
    command: sh -c "echo tests ran; exit ${testCode}"
    depends_on: {migrate: {condition: service_completed_successfully}}
`,
    )
    return h.run('shoal', ['up', '--exit-code-from', 'tests'])
  }
  for (const code of [7, 0]) {
    const { status, out, err } = await up(0, code)
    t.is(status, code, err)
    t.regex(out, /tests ran/)
  }
  const failed = await up(3, 0)
  t.is(failed.status, 1, failed.err)
  t.notRegex(failed.out, /tests ran/)

  // The service never gets to start, and its container has no exit code of this run.
  h.write(
    'compose.yaml',
    `services:
  migrate: {image: busybox, command: "true"}
  db: {image: busybox, init: true, command: sleep 1000, healthcheck: {test: [CMD, "false"], interval: 10m}}
  tests: {image: busybox, command: "true", depends_on: {db: {condition: service_healthy}}}
`,
  )
  const aborted = await h.run('shoal', ['up', '--exit-code-from', 'tests'])
  t.is(aborted.status, 1, aborted.err)
  t.regex(aborted.err, /service tests did not start.*migrate-1 exited with code 0 first/)
}

export async function restartingContainer(t: ExecutionContext, h: Turns): Promise<void> {
  t.teardown(() => h.run('shoal', ['down', '-t', '0']).then(() => {}))
  h.write(
    'compose.yaml',
    `services:
  crash: {image: busybox, command: sh -c "echo no database; exit 1", restart: always}
`,
  )
  await h.does(t, 'shoal', 'up -d')
  // By then it spends most of its time waiting for the next restart.
  await until('it has restarted three times', async () => {
    const { RestartCount } = await h.call<{ RestartCount: number }>('GET', '/containers/turns-crash-1/json')
    return RestartCount >= 3
  })
  const up = h.terminal('up')
  await up.shows('no database')
  up.type(CTRL_C)
  t.is(await up.end, 130, up.seen)
}
