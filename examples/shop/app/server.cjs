// The shop: orders are rows in PostgreSQL, and page views are counted in Redis.
const fs = require('node:fs')
const http = require('node:http')
const { Pool } = require('pg')
const { createClient } = require('redis')

const { VERSION, DB_HOST = 'db' } = process.env
/** After SIGTERM, clients with keep-alive connections have this long to receive "Connection: close". */
const SHUTDOWN_DELAY_MS = 3000

const password = fs.readFileSync('/run/secrets/db_password', 'utf8').trim()
const db = new Pool({ host: DB_HOST, user: 'postgres', password, max: 5, connectionTimeoutMillis: 5000 })
db.on('error', (error) => console.error('postgres:', error.message))
const cache = createClient({ url: 'redis://cache', disableOfflineQueue: true })
cache.on('error', (error) => console.error('redis:', error.message))

let requests = 0
let isStopping = false
const countOrders = async () => Number((await db.query('select count(*) from orders')).rows[0].count)
const routes = {
  'GET /': async () =>
    JSON.stringify({ version: VERSION, views: await cache.incr('views'), orders: await countOrders() }),
  'POST /orders': async () => (await db.query('insert into orders default values returning id')).rows[0].id,
  'GET /health': () => 'ok',
  'GET /metrics': () => `shop_requests_total{version="${VERSION}"} ${requests}`,
}

async function answer(request) {
  const route = routes[`${request.method} ${request.url}`]
  if (!route) return [404, 'not found']
  try {
    return [200, await route()]
  } catch (error) {
    console.error(request.method, request.url, error.message)
    return [500, error.message]
  }
}

const server = http.createServer((request, response) => {
  requests++
  void answer(request).then(([status, body]) => {
    response.writeHead(status, isStopping ? { connection: 'close' } : {}).end(`${body}\n`)
  })
})

process.on('SIGTERM', () => {
  isStopping = true
  setTimeout(() => server.close(() => process.exit(0)), SHUTDOWN_DELAY_MS)
})

async function start() {
  // The lock keeps replicas that start together from creating the table twice.
  await db.query(`select pg_advisory_xact_lock(1);
    create table if not exists orders (id bigserial primary key, created timestamptz default now())`)
  await cache.connect()
  server.listen(3000, '0.0.0.0', () => console.log(`version ${VERSION} is listening`))
}

start().catch((error) => {
  console.error('failed to start:', error.message)
  process.exit(1)
})
