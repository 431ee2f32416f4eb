// What the command refuses before anything is copied, beside a daemon that only listens.
import { spawn } from 'node:child_process'
import { createServer } from 'node:http'
import { join } from 'node:path'
import test from 'ava'
import { dataRoot } from './kit.js'

const SHOAL = join(process.cwd(), 'bin/shoal')

function run(...args: string[]): Promise<{ status: number | null; stderr: string }> {
  return new Promise((resolve) => {
    const p = spawn(SHOAL, args, { stdio: ['ignore', 'ignore', 'pipe'] })
    let stderr = ''
    p.stderr.setEncoding('utf8').on('data', (text: string) => {
      stderr += text
    })
    p.on('close', (status) => resolve({ status, stderr }))
  })
}

test('a disk that is too small is reported before it begins, and so is a daemon elsewhere', async (t) => {
  const root = dataRoot(t, 'layers')
  const asked: string[] = []
  const answers: Readonly<Record<string, object>> = {
    // A file system that never has room.
    '/info': { DockerRootDir: '/proc', Plugins: { Volume: ['local'], Network: ['bridge'] } },
    '/volumes': { Volumes: null },
  }
  const server = createServer((request, response) => {
    const path = request.url!.replace(/^\/v[\d.]+/, '').split('?')[0]!
    asked.push(`${request.method} ${path}`)
    request.resume()
    if (request.method === 'POST') response.writeHead(204).end()
    else response.setHeader('content-type', 'application/json').end(JSON.stringify(answers[path] ?? []))
  })
  const socket = join(root, 'api.sock')
  await new Promise<void>((resolve) => server.listen(socket, resolve))
  t.teardown(() => server.close())
  const small = await run('-H', `unix://${socket}`, 'migrate', 'docker', '--from', root)
  t.is(small.status, 1)
  t.regex(
    small.stderr,
    /^[\d.]+kB to copy, 0B free on \/proc: free disk space, or select fewer objects .*; nothing was changed\n$/,
  )
  t.deepEqual([...new Set(asked.filter((a) => a.startsWith('POST')))], ['POST /shoal/containers/check'])
  const elsewhere = await run('-H', 'tcp://127.0.0.1:1', 'migrate', 'docker', '--from', root)
  t.is(elsewhere.status, 1)
  t.regex(elsewhere.stderr, /needs a local daemon, and tcp:\/\/127.0.0.1:1 may be remote: run it on that host/)
})
