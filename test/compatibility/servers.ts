// node servers.js PORT REGISTRY USER:PASSWORD: a webhook that prints what it receives, and the lab's registry behind a password.
import { createServer, request } from 'node:http'
import { text } from 'node:stream/consumers'

const [port, registry, credentials] = process.argv.slice(2) as [string, string, string]

createServer((req, res) => {
  if (!req.url!.startsWith('/v2/')) {
    text(req).then(
      (body) => res.end(() => console.log(req.url, body)),
      () => res.destroy(),
    )
  } else if (req.headers.authorization !== `Basic ${btoa(credentials)}`) {
    res.writeHead(401, { 'WWW-Authenticate': 'Basic realm="registry"' }).end()
  } else {
    const upstream = request(`http://${registry}${req.url}`, { method: req.method, headers: req.headers }, (answer) =>
      answer.pipe(res.writeHead(answer.statusCode!, answer.headers)),
    )
    req.pipe(upstream).on('error', () => res.destroy())
  }
}).listen(Number(port), () => console.log('listening'))
