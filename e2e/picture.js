// Draws docs/page.png, the picture in the README: five agents, of which one was killed.
// Run `npm run picture` after `cargo build --release`.

import { chromium } from '@playwright/test';
import { fileURLToPath } from 'node:url';

import { Cluster } from './cluster.js';
import config from './playwright.config.js';

const PICTURE = fileURLToPath(new URL('../docs/page.png', import.meta.url));
const HISTORY_MS = 60_000;

const cluster = new Cluster();
const browser = await chromium.launch(config.use.launchOptions);
try {
  const { gossip, http } = await cluster.start('app-1');
  for (const name of ['db-1', 'db-2', 'web-1', 'web-2']) await cluster.start(name, { more: ['--join', gossip, '--tag', `role=${name.split('-')[0]}`] });
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  await page.goto(`http://${http}`);
  await page.getByRole('row', { name: 'web-2 alive' }).waitFor();
  // The map needs a round-trip time for each member, and the charts need some history.
  await page.getByRole('option', { name: 'unknown' }).first().waitFor({ state: 'detached' });
  await page.waitForTimeout(HISTORY_MS);
  await cluster.kill('db-2');
  await page.getByRole('row', { name: 'db-2 dead' }).click();
  await page.locator('#detail .hints').waitFor();
  await page.getByRole('img', { name: /^Alive: now 4/ }).waitFor();
  await page.screenshot({ path: PICTURE, animations: 'disabled' });
} finally {
  await browser.close();
  await cluster.end();
}
