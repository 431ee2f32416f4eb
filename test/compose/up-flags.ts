// The flags of `up`, by each command in turn: the other one finds what came of them as it should be.
import type { ExecutionContext } from 'ava'
import type { Turns } from './shared-host.js'

/** Flags and services, and which containers are made anew. The images were built and pushed before. */
const UPS: readonly (readonly [words: string, anew: readonly string[]])[] = [
  ['--wait db cache', []],
  ['--build web', []],
  ['--pull always --no-deps cache', []],
  ['--no-recreate api', []],
  ['--force-recreate --no-deps cache', ['cache']],
]

export async function upFlags(t: ExecutionContext, h: Turns): Promise<void> {
  const all = 'up -d db cache api web'
  h.write('more.yaml', 'services: {more: {image: busybox, init: true, command: sleep 1000}}\n')
  let before = await h.ids()
  for (const client of h.clients) {
    const other = h.other(client)
    for (const [words, anew] of UPS) {
      // What is not to be made anew may even have changed.
      await h.does(t, client, `up -d ${words}`, words.includes('--no-recreate') ? { PAGE: 'another' } : {})
      const now = await h.ids()
      const changed = Object.keys(now).filter((name) => now[name] !== before[name])
      t.deepEqual(
        changed,
        anew.map((service) => `/turns-${service}-1`),
        `${client} compose up ${words}`,
      )
      await h.does(t, other, all)
      t.deepEqual(await h.ids(), now, `${other} compose changed what ${client} compose up ${words} made`)
      before = now
    }
    // Where secrets are copied into a container, docker compose 2.26 looks for one that it has only thought of.
    await h.does(t, client, '--dry-run up -d --force-recreate --no-deps cache')
    t.deepEqual(await h.ids(), before, `${client} compose --dry-run`)
    await h.does(t, client, '-f compose.yaml -f more.yaml up -d --no-deps more')
    await h.does(t, other, 'up -d --remove-orphans db')
    t.deepEqual(await h.ids(), before, 'the service that one file more had is gone')
    // What is copied to a service comes to all its containers.
    await h.does(t, client, 'up -d --scale cache=2 cache')
    await h.does(t, client, 'cp page cache:/tmp/page')
    await h.does(t, other, 'cp --index 2 cache:/tmp/page back')
    t.is(h.read('back'), 'built\n')
    await h.does(t, other, all)
    t.deepEqual(await h.ids(), before, `${other} compose takes the second one away again`)
  }

  // docker compose 2.26 forgets dependencies with --no-deps, and makes the service anew, now and at its own next up. The other one does not.
  if (h.clients.length === 1) return
  await h.does(t, 'docker', 'up -d --no-deps web')
  before = await h.ids()
  await h.does(t, 'shoal', all)
  t.deepEqual(await h.ids(), before)
  await h.does(t, 'docker', all)
}
