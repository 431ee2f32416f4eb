// client.mjs DOMAIN MS PAUSE_MS ADDRESS...: POSTs to each address in turn, one after the other. Prints their times in ms, as JSON.
import { Agent, request } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'

const [host, durationMs, pauseMs, ...addresses] = process.argv.slice(2)
const agent = new Agent({ keepAlive: true })

function post(address) {
  const beganMs = performance.now()
  return new Promise((resolve, reject) => {
    request(`http://${address}/cgi-bin/query`, { method: 'POST', headers: { host }, agent })
      .on('response', (response) => {
        if (response.statusCode !== 200) reject(new Error(`a request got status ${response.statusCode}`))
        response.resume().on('end', () => resolve(performance.now() - beganMs))
      })
      .on('error', reject)
      .end()
  })
}

const timesMs = []
for (const endMs = performance.now() + Number(durationMs); performance.now() < endMs; await sleep(Number(pauseMs)))
  timesMs.push(await post(addresses[timesMs.length % addresses.length]))
console.log(JSON.stringify(timesMs))
agent.destroy()
