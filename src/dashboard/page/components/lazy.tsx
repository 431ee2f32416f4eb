import type { FunctionComponent } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { Button } from './controls.js'
import { Loading, Notice } from './layout.js'

/** A component whose code is fetched when it is first shown. */
export function lazy<P extends object>(load: () => Promise<FunctionComponent<P>>): FunctionComponent<P> {
  let Loaded: FunctionComponent<P> | null = null
  return (props) => {
    const [state, setState] = useState<'loading' | 'loaded' | 'failed'>('loading')
    useEffect(() => {
      load().then(
        (component) => {
          Loaded = component
          setState('loaded')
        },
        () => setState('failed'),
      )
    }, [])
    if (Loaded) return <Loaded {...props} />
    if (state !== 'failed') return <Loading />
    return (
      <Notice tone="error" action={<Button onClick={() => location.reload()}>Reload</Button>}>
        This part of the page failed to load.
      </Notice>
    )
  }
}
