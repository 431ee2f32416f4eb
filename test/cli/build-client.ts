// `shoal` as a program, against BuildKit's services in front of a solver that copies files and runs nothing.
import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { dirname, join } from 'node:path'
import type { ExecutionContext } from 'ava'
import type { Plan } from '../../src/build/index.js'
import { SHOAL } from '../../src/lab/index.js'
import { engine } from '../buildkit/engine.js'
import { folder } from '../buildkit/fake-client.js'
import { type Result, run } from '../support/run.js'

interface Client {
  readonly run: (
    args: readonly string[],
    o?: { readonly input?: string; readonly env?: Readonly<Record<string, string>> },
  ) => Promise<Result>
  readonly dir: string
  readonly solver: { readonly solved: readonly Plan[] }
}

/** An engine, and a folder for a context; `run` is `shoal` in that folder. */
export async function client(t: ExecutionContext, files: Readonly<Record<string, string>>): Promise<Client> {
  const { buildkit, solver } = await engine(t)
  const dir = folder(t)
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(dir, name)), { recursive: true })
    writeFileSync(join(dir, name), text)
  }
  const socket = join(folder(t), 'engine')
  const server = createServer((_, response) => response.setHeader('Builder-Version', '2').end('OK'))
  server.on('upgrade', (request, connection) => {
    connection.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n', () => {
      if (request.url === '/grpc') buildkit.serve(connection)
      else buildkit.attach(request.headers, connection)
    })
  })
  await new Promise<void>((resolve) => server.listen(socket, resolve))
  t.teardown(() => server.close())
  return {
    run: (args, { input = '', env = {} } = {}) =>
      run(SHOAL, args, {
        cwd: dir,
        env: { ...process.env, DOCKER_BUILDKIT: '', DOCKER_CONFIG: dir, SHOAL_HOST: `unix://${socket}`, ...env },
        timeout: 60_000,
        input,
      }),
    dir,
    solver,
  }
}
