// The client or the daemon is killed during a build: the next build resumes from the cache, and nothing leaks.
import assert from 'node:assert/strict'
import { existsSync, readdirSync, readlinkSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import type { Rng } from '../../../src/common/index.js'
import { call, clock, type Lab, type LabHost, until } from '../support.js'
import { writeFiles } from './clients.js'
import { buildHere, cacheIds } from './in-process-client.js'
import { endedSteps, startShoal } from './shoal-build.js'

const FILES = {
  Dockerfile: [
    'FROM base:1 AS one',
    'ARG ROUND',
    'COPY f /f',
    'RUN --mount=type=cache,target=/c echo "$ROUND" > /c/r && cat /c/r /f > /one',
    'FROM base:1 AS two',
    'ARG ROUND',
    'WORKDIR /two',
    'RUN echo "two $ROUND" > /two/r',
    'FROM one',
    'COPY --from=two /two /two',
    'RUN cat /one /two/r > /all',
    'CMD ["cat", "/all"]',
  ].join('\n'),
  f: 'f\n',
}

interface Round {
  readonly number: number
  readonly dies: 'client' | 'daemon'
  readonly afterMs: number
}

/** Directories of the build cache that no record and no image has. */
async function lostDirectories(host: LabHost): Promise<string[]> {
  const image = join(host.dataRoot, 'image')
  const known = new Set(await cacheIds(host))
  for (const layer of readdirSync(join(image, 'layers'))) {
    const diff = join(image, 'layers', layer, 'diff')
    // A link to .../cache/ID/diff where a build made it.
    if (existsSync(diff)) {
      try {
        known.add(basename(dirname(readlinkSync(diff))))
      } catch {
        // A directory of its own.
      }
    }
  }
  return readdirSync(join(image, 'cache')).filter((id) => !known.has(id))
}

/** A file of an image, as `docker cp` gives it from a container that never ran. */
async function fileOf(host: LabHost, image: string, path: string): Promise<string> {
  const { Id } = await call<{ Id: string }>(host.socket, 'POST', '/containers/create', { body: { Image: image } })
  const tar = await call<string>(host.socket, 'GET', `/containers/${Id}/archive?path=${path}`)
  await call(host.socket, 'DELETE', `/containers/${Id}`)
  // One small text: it follows a header of 512 bytes, and zeros follow it.
  return tar.slice(512).replace(/\0+$/, '')
}

async function killRound(l: Lab, host: LabHost, dir: string, { number, dies, afterMs }: Round): Promise<void> {
  const args = ['build', '--progress=plain', '--build-arg', `ROUND=${number}`, '-t', 'killed:1', dir]
  const first = startShoal(host, args)
  await clock.sleep(afterMs)
  if (dies === 'client') first.running.kill('SIGKILL')
  else await l.killDaemon(host)
  const { stderr } = await first.done
  if (dies === 'daemon') await l.startDaemon(host)
  const what = `round ${number}, the ${dies} died after ${afterMs} ms`
  const steps = await buildHere(host, dir, { tag: ['killed:1'], buildArg: [`ROUND=${number}`] })
  for (const [name, end] of endedSteps(stderr))
    if (end === 'DONE' && /\] (?:RUN|COPY|WORKDIR)/.test(name))
      assert.equal(steps.find((s) => s.name === name)?.isCached, true, `${what}: "${name}" was done already`)
  assert.equal(await fileOf(host, 'killed:1', '/all'), `${number}\nf\ntwo ${number}\n`, what)
  await until(`${what}: nothing is left`, 60, async () => (await lostDirectories(host)).length === 0)
  const commands = join(host.execRoot, 'build')
  assert.deepEqual(existsSync(commands) ? readdirSync(commands) : [], [], what)
}

/** `dir`: an empty folder for the context; the host has the image base:1. */
export async function killBuilds(
  l: Lab,
  host: LabHost,
  dir: string,
  o: { readonly rounds: number; readonly rng: Rng; readonly log: (line: string) => void },
): Promise<void> {
  writeFiles(dir, FILES)
  const begun = clock.monotonic()
  await startShoal(host, ['build', '--build-arg', 'ROUND=0', dir]).done
  const wholeMs = clock.monotonic() - begun
  let before = begun + wholeMs
  for (let number = 1; number <= o.rounds; number++) {
    const dies = number % 2 === 0 ? 'client' : 'daemon'
    const afterMs = Math.round(o.rng.random() * wholeMs * 1.1)
    await killRound(l, host, dir, { number, dies, afterMs })
    const now = clock.monotonic()
    o.log(`${number}: ${dies} after ${afterMs} ms; the round took ${Math.round(now - before)} ms`)
    before = now
  }
}
