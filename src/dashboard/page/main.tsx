import { render } from 'preact'
import { App } from './app.js'
import { followChanges } from './state/connection.js'
import { followAddress } from './state/route.js'
import { followTheme } from './state/theme.js'

void followChanges()
followAddress()
followTheme()
render(<App />, document.getElementById('app')!)
