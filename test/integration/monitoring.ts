// Programs that run beside a lab's hosts, and only reach those.
import { spawn } from 'node:child_process'
import { netnsPath } from '../../src/lab/kernel.js'
import { type Lab, until } from './support.js'

export const METRICS_PORT = 9323
export const METRICS_FLAGS = ['--metrics-addr', `0.0.0.0:${METRICS_PORT}`]

/** A test's context, or a soak's list of what to do at its end. */
export interface Teardowns {
  teardown(fn: () => void): void
}

const WEBHOOK = `require('node:http').createServer(async (request, response) => {
  const body = await require('node:stream/consumers').text(request).catch(() => null)
  if (body === null) return
  console.log(JSON.stringify({ path: request.url, body, atMs: Date.now() }))
  if (request.url !== '/hang') response.end()
}).listen(8080, () => console.log('{}'))`

/** Starts a program that is killed at the end of the test. Returns the function that gives its output so far. */
export function background(t: Teardowns, command: readonly string[], env = process.env): () => string {
  const child = spawn(command[0]!, command.slice(1), { env, stdio: ['ignore', 'pipe', 'pipe'] })
  t.teardown(() => void child.kill('SIGKILL'))
  let output = ''
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (chunk) => {
      output += chunk
    })
  return () => output
}

/** The same in the network namespace of the lab's switch. */
export const atSwitch = (t: Teardowns, l: Lab, ...command: string[]): (() => string) =>
  background(t, ['nsenter', `--net=${netnsPath(l.plan.switchNetns)}`, ...command])

export interface Webhook {
  readonly url: string
  requests(path: string): { readonly body: string; readonly atMs: number }[]
  bodies(path: string): string[]
}

/** A server that accepts every request but those to /hang. */
export async function startWebhook(t: Teardowns, l: Lab): Promise<Webhook> {
  const output = atSwitch(t, l, process.execPath, '-e', WEBHOOK)
  await until('the webhook listens', 60, async () => output() !== '')
  const requests: Webhook['requests'] = (path) =>
    output()
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line))
      .filter((request) => request.path === path)
  return {
    url: `http://${l.plan.subnet}.254:8080`,
    requests,
    bodies: (path) => requests(path).map(({ body }) => body),
  }
}

/** The body of a response from inside the lab. */
export const getInLab = (l: Lab, url: string): Promise<string> =>
  l.inNetns(l.plan.switchNetns, ['curl', '-fsS', '--noproxy', '*', '-m', '30', url])
