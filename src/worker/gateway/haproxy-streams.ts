// Finds and closes the streams of tasks through HAProxy's master socket, since old workers keep theirs after a reload.
import { parseClientResponses, SHOW_RESPONSES } from './haproxy-responses.js'
import { parseStats } from './haproxy-socket.js'

/** Sends a command to the master socket, and resolves with the response. */
type Send = (line: string) => Promise<string>

/** Returns the server slots with these addresses whose only running requests are streams, as PID/BACKEND/SERVER. */
export async function findStreamServers(send: Send, addresses: ReadonlySet<string>): Promise<string[]> {
  const found: string[] = []
  for (const [, pid] of (await send('show proc')).matchAll(/^(\d+) +worker/gm)) {
    const responses = parseClientResponses(await send(`@!${pid} ${SHOW_RESPONSES} data.conn_cur gt 0`))
    if (responses.size === 0) continue
    for (const [server, { address, active }] of parseStats(await send(`@!${pid} show stat -1 4 -1`)))
      if (addresses.has(address) && active > 0 && active === responses.get(server)?.openStreams)
        found.push(`${pid}/${server}`)
  }
  return found
}

/** Closes all connections of a server slot that `findStreamServers` has returned. */
export async function closeStreamServer(send: Send, id: string): Promise<void> {
  const [pid, backend, server] = id.split('/')
  if ((await send(`@!${pid} shutdown sessions server ${backend}/${server}`)).trim() === '') return
  // An old worker refuses that, since its backends are stopped.
  for (const line of (await send(`@!${pid} show sess`)).split('\n'))
    if (line.includes(` be=${backend} srv=${server} `)) await send(`@!${pid} shutdown session ${line.split(':')[0]}`)
}
