import { type Cli, Exit } from '../command.js'

/** The frontend's name for each value of --call. */
const REQUESTS: Readonly<Record<string, string>> = {
  check: 'frontend.lint',
  lint: 'frontend.lint',
  outline: 'frontend.outline',
  targets: 'frontend.targets',
  'subrequests.describe': 'frontend.subrequests.describe',
}

/** Sends a subrequest to the frontend and prints the result. @param call "check" or "outline,format=json" */
export async function printSubrequest(
  cli: Cli,
  call: string,
  send: (requestId: string) => Promise<Readonly<Record<string, Uint8Array>>>,
): Promise<void> {
  const [name = '', ...options] = call.split(',')
  const requestId = REQUESTS[name] ?? (name.startsWith('frontend.') ? name : null)
  if (!requestId)
    throw new Exit(
      1,
      `invalid call "${name}": use build, ${Object.keys(REQUESTS).join(', ')}, with ,format=json for JSON output`,
    )
  const format = options.find((o) => o.startsWith('format='))?.slice('format='.length) ?? 'text'
  const result = await send(requestId)
  const document = result[format === 'json' ? 'result.json' : 'result.txt'] ?? result['result.json']
  if (!document) throw new Exit(1, `the daemon returned no result for ${requestId}`)
  const text = Buffer.from(document).toString('utf8')
  cli.out(text.endsWith('\n') ? text : `${text}\n`)
  const status = Number(Buffer.from(result['result.statuscode'] ?? []).toString() || 0)
  if (status !== 0) throw new Exit(status)
}
