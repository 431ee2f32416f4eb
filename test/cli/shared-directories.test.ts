// What the command writes stays where it was told to, whoever the engine is and whoever else writes there.
import { spawn } from 'node:child_process'
import { chmodSync, lstatSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { pack } from 'tar-stream'

/** Status and errors of the command, with an engine that answers as `listener` does. */
async function shoal(t: ExecutionContext, dir: string, listener: RequestListener, ...args: string[]): Promise<string> {
  const server = createServer((request, response) => {
    response.setHeader('Api-Version', '1.50')
    listener(request, response)
  })
  const socket = join(dir, 'api.sock')
  await new Promise<void>((resolve) => server.listen(socket, resolve))
  t.teardown(() => server.close())
  const p = spawn('bin/shoal', ['-H', `unix://${socket}`, ...args], { stdio: ['ignore', 'ignore', 'pipe'] })
  let said = ''
  p.stderr.on('data', (b) => {
    said += b
  })
  const code = await new Promise((resolve) => p.on('close', resolve))
  return `${code} ${said}`
}

function scratch(t: ExecutionContext): string {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-places-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  return dir
}

test('a copy changes nothing behind a link that the archive brings', async (t) => {
  const dir = scratch(t)
  const outside = join(dir, 'outside')
  const into = join(dir, 'into')
  for (const d of [outside, into]) mkdirSync(d, { mode: 0o700 })
  const result = await shoal(
    t,
    dir,
    (_request, response) => {
      const archive = pack()
      archive.entry({ name: 'x', type: 'directory' })
      archive.entry({ name: 'x/way', type: 'symlink', linkname: outside })
      archive.entry({ name: 'x/way', type: 'directory', mode: 0o777, mtime: new Date(1e12) })
      archive.entry({ name: 'x/way/file' }, 'text')
      archive.finalize()
      archive.pipe(response)
    },
    ...['cp', 'c:/x', into],
  )
  t.is(result, '0 ')
  t.is(statSync(outside).mode & 0o777, 0o700)
  t.not(statSync(outside).mtimeMs, 1e12)
  t.true(lstatSync(join(into, 'x/way')).isDirectory())
  t.is(readFileSync(join(into, 'x/way/file'), 'utf8'), 'text')
})

test('a backup goes into a file that nobody else can have opened before', async (t) => {
  const dir = scratch(t)
  const file = join(dir, 'swarm.backup')
  const trap = `${file}.tmp`
  writeFileSync(trap, 'of another user')
  chmodSync(trap, 0o666)
  t.regex(await shoal(t, dir, (_request, response) => response.end('all keys'), 'swarm', 'backup', file), /^0 /)
  t.is(readFileSync(file, 'utf8'), 'all keys')
  t.is(statSync(file).mode & 0o777, 0o600)
  t.is(readFileSync(trap, 'utf8'), 'of another user')
})
