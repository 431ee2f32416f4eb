// A program of its own: a web server with graceful shutdown, and clients that send requests continuously without retries.
//   http-load.js serve PORT
//   http-load.js ask URL OVER    until the file OVER is there; prints what became of the requests
import { existsSync } from 'node:fs'
import { Agent, createServer, get } from 'node:http'

const [mode, target, over] = process.argv.slice(2) as [string, string, string]
/** Longer than any pause that users would put up with. */
const TIMEOUT_MS = 5000
const CLIENTS = 3
const PAUSE_MS = 10

/** After the signal each connection has one more answer, which ends it; who does not ask is let go after a second. */
function serve(port: number): void {
  let isEnding = false
  const server = createServer((_, response) => {
    if (isEnding) response.setHeader('connection', 'close')
    response.end('served')
  })
  server.keepAliveTimeout = 60_000
  server.listen(port)
  process.on('SIGTERM', () => {
    isEnding = true
    setTimeout(() => server.close(() => process.exit(0)), 1000)
  })
}

export interface LoadResult {
  readonly sent: number
  readonly lost: readonly string[]
}

async function ask(): Promise<void> {
  const parent = process.ppid
  const isOver = (): boolean => existsSync(over) || process.ppid !== parent
  const lost: string[] = []
  let sent = 0
  const client = async (name: string, agent: Agent): Promise<void> => {
    while (!isOver()) {
      const begun = performance.now()
      sent++
      const fault = await request(agent)
      if (fault !== '')
        lost.push(`${new Date().toISOString()} ${name}: ${fault} after ${Math.round(performance.now() - begun)} ms`)
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS))
    }
    agent.destroy()
  }
  await Promise.all(
    Array.from({ length: CLIENTS }, () => [
      client('connection kept', new Agent({ keepAlive: true, maxSockets: 1 })),
      client('new connection', new Agent({ keepAlive: false })),
    ]).flat(),
  )
  process.stdout.write(`${JSON.stringify({ sent, lost } satisfies LoadResult)}\n`)
}

const request = (agent: Agent): Promise<string> =>
  new Promise((resolve) => {
    const r = get(target, { agent, timeout: TIMEOUT_MS }, (response) => {
      response.resume()
      response.on('end', () => resolve(response.statusCode === 200 ? '' : `status ${response.statusCode}`))
      response.on('error', (e) => resolve(e.message))
    })
    r.on('timeout', () => r.destroy(new Error('no answer')))
    r.on('error', (e) => resolve((e as NodeJS.ErrnoException).code ?? e.message))
  })

if (mode === 'serve') serve(Number(target))
else await ask()
