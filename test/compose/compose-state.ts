// GET /shoal/compose/{project}/state: one value that changes whenever an `up` would see something else.
import { request } from 'node:http'
import type { ExecutionContext } from 'ava'
import type { Turns } from './shared-host.js'

const PATH = '/shoal/compose/turns/state?network=turns_default&volume=turns_data&image=own:1'
const PROJECT = `services:
  a: {image: "own:1", init: true, command: sleep 1000, volumes: ["data:/data"]}
volumes: {data: }
`

export async function composeState(t: ExecutionContext, h: Turns): Promise<void> {
  const state = async (): Promise<string> => (await h.call<{ State: string }>('GET', PATH)).State
  const statusIfNoneMatch = (etag: string): Promise<number | undefined> =>
    new Promise((resolve, reject) => {
      request({ socketPath: h.socket, path: PATH, headers: { 'If-None-Match': `"${etag}"` } }, (response) => {
        resolve(response.resume().statusCode)
      })
        .on('error', reject)
        .end()
    })
  h.write('compose.yaml', PROJECT)

  const changes: Readonly<Record<string, () => Promise<unknown>>> = {
    'a new image': () => h.call('POST', '/images/busybox/tag?repo=own&tag=1'),
    up: () => h.does(t, 'shoal', 'up -d'),
    'a stopped container': () => h.call('POST', '/containers/turns-a-1/stop'),
    'down, which keeps the volume': () => h.does(t, 'shoal', 'down'),
    'a removed volume': () => h.does(t, 'shoal', 'down -v'),
  }
  for (const [what, change] of Object.entries(changes)) {
    const before = await state()
    t.is(await statusIfNoneMatch(before), 304, `before ${what}`)
    await change()
    t.not(await state(), before, what)
    t.is(await statusIfNoneMatch(before), 200, what)
  }
}
