// Measures the round trips to the nodes that the user gave. Mirrors edgora.client.network.surveys.
//
// No other server is a candidate, because the nearest node becomes the source, which reads the input. Only a request or
// a channel's call starts a survey, so an idle client sends nothing.

import { FirstSurvey, ranked, takesFirstPlace, TIE_MS } from "./nearness.js";
import { askOnce } from "./probes.js";
import { isFromNode } from "./transport.js";
import { backgroundPause, monotonicMs, pause } from "./waits.js";

/** @import { Nodes } from "./nodes.js" */

const INTERVAL_MS = 7_000;
const NEAR_INTERVAL_MS = 30_000; // while the first node is near, so that only one that the user lists earlier could replace it
const NEAR_FOR_MS = 3_000; // how long one quick answer shows that a node is near
const [ROUNDS, ROUND_PAUSE_MS] = [4, 700]; // a node must win so many rounds, so far apart
const PROBES = 2; // the first may have to connect
const TIMEOUT_MS = 2_000;
const [LOOK_MS, MAX_WAIT_MS] = [5, 1_000];

/** Look for a nearer node, if it is time for that and one could exist. Nobody need wait for that. @param {Nodes} nodes */
export async function surveyIfDue(nodes) {
  const nowMs = monotonicMs();
  if (nowMs < nodes.nextSurveyMs || !nodes.hasChoice || nodes.link.isOffline) return;
  const isFirst = !nodes.nextSurveyMs;
  if (!isFirst && (nodes.link.isBusy || isSettled(nodes, nowMs))) return; // probes would wait behind a large body
  nodes.nextSurveyMs = nowMs + INTERVAL_MS;
  await (isFirst ? firstSurvey(nodes, nowMs) : survey(nodes, nowMs));
}

/** Wait until a new client knows its nearest node. @param {Nodes} nodes */
export async function awaitNearest(nodes) {
  for (let survey; (survey = nodes.firstSurvey); ) {
    const nowMs = monotonicMs();
    if (nodes.link.wasNearSince(survey.urls[0], survey.beganMs)) endFirstSurvey(nodes, { best: survey.urls[0] });
    else if (survey.nearest(nowMs) || nowMs - survey.beganMs >= MAX_WAIT_MS) endFirstSurvey(nodes, survey);
    else await pause(LOOK_MS);
  }
}

/** Return a server's round trip, or null if it does not answer as a node of this consortium. @param {Nodes} nodes @param {string} url */
export async function measure(nodes, url) {
  let leastMs = Infinity;
  for (let count = 0; count < PROBES && leastMs >= TIE_MS; count += 1) {
    const ms = await probe(nodes, url);
    if (ms === null) break;
    leastMs = Math.min(leastMs, ms);
  }
  return leastMs < Infinity ? leastMs : null;
}

/** Whether the first node is near, and none that the user lists earlier is due a look. @param {Nodes} nodes @param {number} nowMs */
function isSettled({ link, nearestNode, given, surveyedMs }, nowMs) {
  const mayReturn = nearestNode !== given[0] && nowMs - surveyedMs >= NEAR_INTERVAL_MS;
  return link.wasNearSince(nearestNode, nowMs - NEAR_FOR_MS) && !mayReturn;
}

/** The client's first request goes to the user's first node, and a quick answer to it spares all probes. @param {Nodes} nodes @param {number} beganMs */
async function firstSurvey(nodes, beganMs) {
  const survey = nodes.firstSurvey = new FirstSurvey(nodes.given, beganMs);
  nodes.surveyedMs = beganMs;
  const record = async (/** @type {string} */ url) => {
    for (let count = 0; count < PROBES; count += 1) {
      survey.askedMs.set(url, monotonicMs());
      const ms = await probe(nodes, url);
      survey.askedMs.delete(url);
      if (ms !== null) survey.roundTrips.set(url, Math.min(ms, survey.roundTrips.get(url) ?? ms));
      if (ms === null || ms < TIE_MS) break;
    }
    survey.ended.add(url);
  };
  await backgroundPause(TIE_MS, nodes.link.closing.signal);
  if (nodes.firstSurvey && !nodes.link.wasNearSince(survey.urls[0], beganMs)) await Promise.all(survey.urls.map(record));
  if (nodes.firstSurvey) endFirstSurvey(nodes, survey);
}

/** It had few samples, so the next survey looks at the user's first node again. @param {Nodes} nodes @param {{best: string}} survey */
function endFirstSurvey(nodes, { best }) {
  nodes.firstSurvey = null;
  nodes.surveyedMs -= NEAR_INTERVAL_MS;
  nodes.putFirst(best);
}

/** @param {Nodes} nodes @param {number} nowMs */
async function survey(nodes, nowMs) {
  const { given, link, nearestNode: first } = nodes;
  if (!link.wasNearSince(first, nowMs - NEAR_FOR_MS)) await measure(nodes, first);
  if (isSettled(nodes, nowMs)) return;
  nodes.surveyedMs = nowMs;
  let firstMs = Infinity;
  let rivals = new Map(given.filter((url) => url !== first && !nodes.isDemoted(url)).map((url) => [url, 0]));
  for (let round = 0; round < ROUNDS; round += 1) {
    if (round) await backgroundPause(ROUND_PAUSE_MS, link.closing.signal);
    const [latestMs, ...rivalsMs] = await Promise.all([first, ...rivals.keys()].map((url) => measure(nodes, url)));
    if (latestMs === null) return; // failover takes care of that
    firstMs = Math.min(firstMs, latestMs);
    // A rival is judged by its worst round against the first node's best, so that luck wins nothing.
    const worst = [...rivals].map(([url, ms], index) => /** @type {const} */ ([url, Math.max(ms, rivalsMs[index] ?? Infinity)]));
    rivals = new Map(worst.filter(([url, ms]) => takesFirstPlace(ms, firstMs, given.indexOf(url) < given.indexOf(first))));
    if (!rivals.size) return;
  }
  nodes.putFirst(ranked([...rivals.keys()], rivals)[0]);
}

/** The first probe of a given node also asks who it is. @param {Nodes} nodes @param {string} url */
async function probe(nodes, url) {
  if (nodes.link.closing.signal.aborted) return null;
  const isGiven = nodes.given.includes(url);
  const isUnknown = isGiven && !nodes.identities.has(url);
  const beganMs = monotonicMs();
  const reply = await askOnce(nodes.link, url, isUnknown ? "/v1/info" : "/v1/link", TIMEOUT_MS);
  const tookMs = monotonicMs() - beganMs;
  if (!isFromNode(reply)) return null;
  try {
    if (isUnknown) nodes.identify(url, JSON.parse(reply.text));
  } catch {
    // a malformed answer is none
  }
  if (isGiven && !nodes.isOwn(url)) return null;
  nodes.overtaken.delete(url);
  return tookMs;
}
