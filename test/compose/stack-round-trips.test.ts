// A deploy sends its independent requests together, since a laptop is far from its cluster.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { SHOAL } from '../../src/lab/index.js'
import { start } from '../support/run.js'
import { MockSwarm } from './swarm.js'

const NAMES = Array.from({ length: 20 }, (_, i) => `app${i}`)
const STACK = `services:
${NAMES.map((name) => `  ${name}: {image: ${name}, secrets: [token], volumes: ["data:/data"]}`).join('\n')}
secrets: {token: {file: ./stack.yaml}}
volumes: {data: }
`

/** Answers the requests of a round only when all of them have arrived. */
class DistantSwarm extends MockSwarm {
  readonly rounds = [
    ['/services', '/networks', '/shoal/stacks/s/deployments'],
    ['/secrets', '/shoal/stacks/s/volumes', ...NAMES.map((name) => `/distribution/${name}:latest/json`)],
  ].map((paths) => new Set(paths))
  readonly #held: (() => void)[] = []

  static override listen(socket: string): Promise<DistantSwarm> {
    return new DistantSwarm().open(socket)
  }

  protected override async answer(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const [round] = this.rounds
    if (round?.delete(request.url!.replace(/^\/v[\d.]+|\?.*/g, '')))
      await new Promise<void>((resolve) => {
        this.#held.push(resolve)
        if (round.size > 0) return
        this.rounds.shift()
        for (const release of this.#held.splice(0)) release()
      })
    return super.answer(request, response)
  }
}

test('the state, the files and the images of 20 services are read in two rounds', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'shoal-stack-'))
  const swarm = await DistantSwarm.listen(join(directory, 'engine'))
  writeFileSync(join(directory, 'stack.yaml'), STACK)
  const env = { PATH: process.env.PATH, HOME: directory, DOCKER_HOST: `unix://${directory}/engine` }
  const deploy = start(SHOAL, ['stack', 'deploy', '--dry-run', '-c', 'stack.yaml', 's'], { cwd: directory, env })
  t.teardown(async () => {
    deploy.running.kill()
    await swarm.close()
    rmSync(directory, { recursive: true, force: true })
  })
  const { status, stderr } = await deploy.done
  t.is(status, 0, stderr)
  t.deepEqual(swarm.rounds, [])
})
