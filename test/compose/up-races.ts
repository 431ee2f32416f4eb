// `up` without -d, when a request or an event is late.
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ExecutionContext } from 'ava'
import { DelayingProxy } from '../support/delaying-proxy.js'
import { CTRL_C } from '../support/terminal.js'
import type { Turns } from './shared-host.js'

const START = /^POST \S+\/start/
/** Time for a faulty command to exit too early, in ms. A correct one passes with any value. */
const EARLY_EXIT_MS = 1000
const DEAF = `services:
  a: {image: busybox, command: sleep 1000, stop_grace_period: 10m}
`

/** Writes the project, and returns a proxy for the daemon with the variables that point a command at it. */
async function prepare(t: ExecutionContext, h: Turns, project: string) {
  h.write('compose.yaml', project)
  const path = join(h.directory, 'proxy.sock')
  const proxy = await DelayingProxy.start(path, h.socket)
  t.teardown(async () => {
    await proxy.stop()
    await h.run('shoal', ['down', '-t', '0'])
  })
  return { proxy, env: { DOCKER_HOST: `unix://${path}` } }
}

/** Runs `up` until it sends a start request, which the daemon does not get yet, and presses Ctrl-C twice. */
async function interruptStart(t: ExecutionContext, h: Turns) {
  const { proxy, env } = await prepare(t, h, DEAF)
  const start = proxy.delay(START)
  const up = h.terminal('up', env)
  await start.reached
  up.type(CTRL_C)
  await up.shows('Gracefully stopping')
  up.type(CTRL_C)
  await up.shows('Killing')
  return { up, start }
}

export async function ctrlCDuringStart(t: ExecutionContext, h: Turns): Promise<void> {
  const { up, start } = await interruptStart(t, h)
  await Promise.race([up.end, sleep(EARLY_EXIT_MS)])
  start.release()
  t.is(await up.end, 130, up.seen)
  t.like(await h.call('GET', '/containers/turns-a-1/json'), { State: { Running: false, ExitCode: 137 } })
}

export async function thirdCtrlC(t: ExecutionContext, h: Turns): Promise<void> {
  const { up } = await interruptStart(t, h)
  up.type(CTRL_C)
  t.is(await up.end, 130, up.seen)
  t.regex(up.seen, /Containers may still be running/)
}

export async function lateExitEvent(t: ExecutionContext, h: Turns): Promise<void> {
  const { proxy, env } = await prepare(t, h, 'services: {a: {image: busybox, command: sh -c "exit 3"}}\n')
  const start = proxy.delay(START)
  const up = h.terminal('up --abort-on-container-failure', env)
  await start.reached
  const list = proxy.delay(/^GET \S+\/containers\/json/)
  const die = proxy.delay(/"Action":"die"/)
  start.release()
  await die.reached
  list.release()
  await Promise.race([up.end, sleep(EARLY_EXIT_MS)])
  die.release()
  t.is(await up.end, 3, up.seen)
  t.regex(up.seen, /a-1 exited with code 3/)
}
