// The client of bench/recovery.mjs, run in the namespace of the lab's switch. Each argument has the URLs of one service's tasks,
// separated by commas. Prints when all services had answered and when all tasks had, in ms since 1970.
import { get } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'

const POLL_MS = 200
const TIMEOUT_MS = 300_000
const deadlineMs = Date.now() + TIMEOUT_MS

const answers = (url) =>
  new Promise((resolve) => {
    const options = { agent: false, signal: AbortSignal.timeout(1000) }
    get(url, options, (response) => resolve(response.resume().statusCode === 200)).on('error', () => resolve(false))
  })

async function firstResponseMs(url) {
  while (!(await answers(url))) {
    if (Date.now() > deadlineMs) throw new Error(`${url} has not answered within ${TIMEOUT_MS / 1000} s`)
    await sleep(POLL_MS)
  }
  return Date.now()
}

const services = await Promise.all(
  process.argv.slice(2).map((urls) => Promise.all(urls.split(',').map(firstResponseMs))),
)
console.log(Math.max(...services.map((tasks) => Math.min(...tasks))), Math.max(...services.flat()))
