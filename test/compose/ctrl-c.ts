// Ctrl-C at a real terminal: once ends containers in order, twice kills them; a command of `run` gets it itself.
import type { ExecutionContext } from 'ava'
import { CTRL_C } from '../support/terminal.js'
import type { Turns } from './shared-host.js'

const talks = (name: string, more = ''): string =>
  `  ${name}: {image: busybox, command: sh -c 'trap "echo ${name} ends; exit 0" TERM; echo ${name} is up; while :; do sleep 0.1; done'${more}}\n`
const ORDERED = `services:\n${talks('db')}${talks('web', ', depends_on: [db]')}`
const DEAF = `services:
  deaf:
    image: busybox
    command: sh -c 'trap "" TERM; echo deaf is up; while :; do sleep 0.1; done'
    stop_grace_period: 10m
    healthcheck: {test: [CMD, "false"], interval: 10m}
  late: {image: busybox, command: sleep 9, depends_on: {deaf: {condition: service_healthy}}}
`
const HEARS = `sh -c 'trap "echo heard; exit 7" INT; echo waits; while :; do sleep 0.1; done'`

interface Ended {
  readonly State: { readonly Running: boolean; readonly ExitCode: number; readonly FinishedAt: string }
}

export async function ctrlC(t: ExecutionContext, h: Turns): Promise<void> {
  const state = async (service: string): Promise<Ended['State']> =>
    (await h.call<Ended>('GET', `/containers/turns-${service}-1/json`)).State

  h.write('compose.yaml', ORDERED)
  const up = h.terminal('up')
  for (const name of ['db', 'web']) await up.shows(`${name} is up`)
  up.type(CTRL_C)
  t.is(await up.end, 130, up.seen)
  const [db, web] = await Promise.all([state('db'), state('web')])
  t.like(
    [db, web],
    [
      { Running: false, ExitCode: 0 },
      { Running: false, ExitCode: 0 },
    ],
  )
  t.true(web.FinishedAt < db.FinishedAt, 'who depends on others ends first')
  const last = up.seen.slice(up.seen.indexOf('Gracefully stopping'))
  for (const line of ['web ends', 'db ends', 'Container turns-db-1  Stopped']) t.true(last.includes(line), up.seen)
  t.false(last.includes('\u001b[J'), 'rows that change in place would take lines of containers away')
  await h.does(t, 'shoal', 'down')

  // The stock command of 2.26 ends with a panic when it hears of the end too long before its stop is answered.
  if (h.clients.length > 1) {
    const stock = h.start('docker', 'up')
    let written = ''
    await new Promise<void>((resolve) =>
      stock.running.stdout!.on('data', (b) => {
        written += b
        if (written.includes('web is up')) resolve()
      }),
    )
    stock.running.kill('SIGINT')
    const { status, stderr } = await stock.done
    t.is(status, 130, stderr)
    await h.does(t, 'shoal', 'down')
  }

  // In the middle of its work, and with a container that does not listen.
  h.write('compose.yaml', DEAF)
  const twice = h.terminal('up')
  await twice.shows('deaf is up')
  twice.type(CTRL_C)
  await twice.shows('Container turns-deaf-1  Stopping')
  twice.type(CTRL_C)
  t.is(await twice.end, 130, twice.seen)
  t.like(await state('deaf'), { Running: false, ExitCode: 137 })
  t.is((await state('late')).FinishedAt, '0001-01-01T00:00:00Z', 'it was never started')

  // With a terminal in the container, and without.
  for (const flags of ['--rm', '--rm -T']) {
    const once = h.terminal(`run ${flags} --no-deps late ${HEARS}`)
    await once.shows('waits')
    once.type(CTRL_C)
    t.is(await once.end, 7, once.seen)
    t.true(once.seen.includes('heard'), once.seen)
  }
  t.deepEqual(Object.keys(await h.ids()).sort(), ['/turns-deaf-1', '/turns-late-1'])
  await h.does(t, 'shoal', 'down')
}
