// attach, events, wait, watch and `up --watch`: each client listens while the other one acts.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { until } from '../support/until.js'
import type { Client, Turns } from './shared-host.js'

/** `docker compose watch` copies files only after 500 ms without a change. The interval doubles with each save. */
const FIRST_SAVE_INTERVAL_MS = 1000
const LAST_SAVE_INTERVAL_MS = 8000

export async function waitingVerbs(t: ExecutionContext, h: Turns): Promise<void> {
  const seen = new Map<Client, unknown>()
  await h.does(t, 'shoal', 'up -d db cache api web')
  for (const client of h.clients) {
    const other = h.other(client)
    /** Repeats an action, since no client reports when it has started to listen. */
    const again = async (isSeen: () => boolean, act: string): Promise<void> => {
      while (!isSeen()) await h.does(t, other, act)
    }
    const attached = h.start(client, 'attach --no-stdin cache')
    await new Promise((resolve) => attached.running.stdout!.once('data', resolve))
    await h.does(t, other, 'kill cache')
    const { status } = await attached.done
    await h.does(t, other, 'start cache')

    let told = ''
    const events = h.start(client, 'events --json web')
    events.running.stdout!.on('data', (b) => {
      told += b
    })
    await again(() => /"action":"start".*\n/.test(told), 'restart web')
    events.running.kill('SIGINT')
    await events.done
    const { time: _, ...start } = JSON.parse(told.split('\n').find((l) => l.includes('"action":"start"'))!)

    let end = ''
    while (end === '') {
      const waiting = h.start(client, 'wait web')
      let isOver = false
      void waiting.done.then(() => {
        isOver = true
      })
      await again(() => isOver, 'restart web')
      // It may have come while the container was between two runs.
      end = (await waiting.done).stdout
    }
    seen.set(client, { status, start, end })

    for (const [i, verb] of ['watch --no-up web', 'up --watch web'].entries()) {
      const watching = h.start(client, verb)
      const isThere = async (text: RegExp): Promise<boolean> => {
        const { out } = await h.run(other, ['exec', '-T', 'web', 'sh', '-c', 'cat /synced/file; ls /synced'])
        return text.test(out)
      }
      let saves = 0
      let nextSave = 0
      await until(`${client} compose ${verb} copies files`, () => {
        if (performance.now() >= nextSave) {
          for (const name of ['file', 'gone']) h.write(`synced/${name}`, `${client} ${i} ${saves}\n`)
          nextSave = performance.now() + Math.min(FIRST_SAVE_INTERVAL_MS * 2 ** saves++, LAST_SAVE_INTERVAL_MS)
        }
        return isThere(new RegExp(`^${client} ${i} \\d+\nfile\ngone\n$`))
      })
      // What is deleted takes no other change of the same moment with it.
      rmSync(join(h.directory, 'synced/gone'))
      h.write('synced/file', 'last\n')
      await until(`${client} compose ${verb} deletes a file`, () => isThere(/^last\nfile\n$/))
      watching.running.kill('SIGINT')
      await watching.done
      await h.does(t, other, 'up -d web')
    }
  }

  // The log of a container that begins again goes on; docker compose 2.26 may miss its first lines.
  const logs = h.start('shoal', 'logs -f -n 0 --no-log-prefix cache web')
  let lines = ''
  logs.running.stdout!.on('data', (b) => {
    lines += b
  })
  while (lines.split('ready').length < 3) await h.does(t, 'shoal', 'restart web')
  logs.running.kill('SIGINT')
  await logs.done

  t.is(new Set([...seen.values()].map((s) => JSON.stringify(s))).size, 1, JSON.stringify([...seen]))
}
