# R's side of `python -m bench.beside_r`: the analysis of the pooled records.
# Each line has a name and its numbers. A name that ends in "_unit" has the units in which differences are measured.
suppressMessages({ library(survival); library(sandwich) })
given <- commandArgs(TRUE)
all <- read.csv(given[1]); asked <- jsonlite::fromJSON(given[2]); kind <- asked$kind
say <- function(name, values, unit = NULL) {
  cat(name, sprintf("%.17g", as.numeric(unlist(values))), "\n")
  if (!is.null(unit)) say(paste0(name, "_unit"), unit)
}
people <- function(rows) length(unique(rows$patient))
smaller_group <- function(rows) min(sapply(0:1, function(g) people(rows[rows$t == g, ])))
by_patient <- function(values, rows) rowsum(as.matrix(values), rows$patient)
others <- grep("^x", names(all), value = TRUE); columns <- c("t", others)
d <- na.omit(all)
several <- anyDuplicated(d$patient) > 0; robust <- several || kind == "poisson"
family <- switch(kind, logistic = binomial(), poisson = poisson(), gaussian())
outcome <- if (kind != "cox") "y" else if ("start" %in% names(d)) "Surv(start, time, y)" else "Surv(time, y)"

fitted_with <- function(terms) {
  model <- reformulate(c(terms, if (kind == "cox") "strata(site)" else "factor(site)"), str2lang(outcome))
  if (kind == "cox") coxph(model, d, eps = 1e-11, model = TRUE) else glm(model, family, d, epsilon = 1e-14)
}
covariance_of <- function(fit) {
  if (!robust) vcov(fit)
  else if (kind == "cox") `dimnames<-`(crossprod(by_patient(resid(fit, "dfbeta"), d)), dimnames(vcov(fit)))
  else vcovCL(fit, d$patient, type = "HC0", cadjust = FALSE)
}
# An estimate, the ends of its interval, its standard error and its p-value.
wald <- function(fit, term) {
  value <- coef(fit)[[term]]; error <- sqrt(covariance_of(fit)[term, term])
  freedom <- if (kind == "linear") df.residual(fit) else Inf
  ends <- value + c(0, -1, 1) * qt(0.975, freedom) * error
  c(if (kind == "linear") ends else exp(ends), error, 2 * pt(-abs(value / error), freedom))
}
# Two risks or means with their covariance, as a result compares them.
say_comparison <- function(prefix, values, covariance) {
  errors <- sqrt(c(diag(covariance), c(-1, 1) %*% covariance %*% c(-1, 1)))
  say(paste0(prefix, "risks"), c(values, diff(values)), errors)
  say(paste0(prefix, "risk_errors"), errors, errors)
  error <- sqrt((c(-1, 1) / values) %*% covariance %*% (c(-1, 1) / values))
  say(paste0(prefix, "risk_ratio"), log(values[2] / values[1]) + c(0, -1, 1) * qnorm(0.975) * c(error), error)
}

# The results table, and the tests of the model
fit <- fitted_with(columns); null <- fitted_with(NULL); beta <- coef(fit)[columns]; x <- as.matrix(d[columns])
adjusted <- sapply(columns, wald, fit = fit); alone <- sapply(columns, function(name) wald(fitted_with(name), name))
say("ratios", adjusted[1:3, ]); say("errors", adjusted[4, ]); say("p", adjusted[5, ])
say("unadjusted", alone[1:3, ]); say("unadjusted_p", alone[5, ]); say("holm_p", p.adjust(adjusted[5, ], "holm"))
covariance <- covariance_of(fit)[columns, columns, drop = FALSE]
say("covariance", covariance)
say("vif", diag(solve(cov2cor(solve(vcov(fit)[columns, columns, drop = FALSE])))))
say("robust_joint_p", pchisq(beta %*% solve(covariance, beta), length(beta), lower.tail = FALSE))
gain <- 2 * c(logLik(fit) - logLik(null))
say("records", nrow(d)); say("degrees_of_freedom", length(beta)); say("log_likelihood", logLik(fit))
say("aic", AIC(fit)); say("bic", BIC(fit)); say("likelihood_ratio", gain)
say("likelihood_ratio_p", pchisq(gain, length(beta), lower.tail = FALSE))
say("mcfadden_r_squared", 1 - logLik(fit) / logLik(null))
say("nagelkerke_r_squared", expm1(-gain / nrow(d)) / expm1(2 * logLik(null) / nrow(d)))
say("flow", c(people(all) - people(d), people(d)))
shares <- function(values) c(sum(values), 100 * mean(values))
say("people", c(if (kind %in% c("logistic", "cox")) shares(d$y), shares(d$t), sapply(d[others], \(x) c(mean(x), sd(x)))))

# Cochran's Q of each organisation's estimate after one step of Newton's method from the common one
one_step <- function(rows) {
  if (kind == "cox") {
    own <- coxph(reformulate(columns, str2lang(outcome)), d[rows, ], init = beta, iter.max = 0, model = TRUE)
    inverse <- vcov(own); influence <- as.matrix(resid(own, "score")) %*% inverse
  } else {
    design <- cbind(x[rows, , drop = FALSE], 1); inverse <- solve(crossprod(design * sqrt(fit$weights[rows])))
    influence <- (design * (d$y - fitted(fit))[rows]) %*% inverse
    if (kind == "linear") inverse <- inverse * sigma(lm(d$y[rows] ~ x[rows, ]))^2
  }
  variance <- if (robust) colSums(by_patient(influence, d[rows, ])^2) else diag(inverse)
  (colSums(influence)^2 / variance)[seq_along(beta)]
}
steps <- rbind(sapply(split(seq_len(nrow(d)), d$site), one_step))
say("organisations_p", pchisq(rowSums(steps), ncol(steps) - 1, lower.tail = FALSE))

# Risks as if everyone had been in each group, in the organisations that have five people in each
standardised <- function(prefix, fit, rows) {
  as_if <- lapply(0:1, function(g) model.matrix(terms(fit), transform(d, t = g))[rows, ])
  values <- sapply(as_if, function(x) mean(family$linkinv(x %*% coef(fit))))
  gradients <- sapply(as_if, function(x) colMeans(family$mu.eta(c(x %*% coef(fit))) * x))
  say_comparison(prefix, values, t(gradients) %*% covariance_of(fit) %*% gradients)
}
has_five <- function(own, is_split) min(sapply(if (is_split) split(own, factor(own$w, 0:1)) else list(own), smaller_group)) >= 5
contributing <- function(is_split = FALSE) {
  kind == "linear" | d$site %in% names(Filter(\(own) has_five(own, is_split), split(d, d$site)))
}

# Curves of each organisation, weighted by its people, but at most by three times its smaller group
reach <- function(own) min(sapply(split(own, own$t), \(g) if (all(g$y[g$time == max(g$time)] == 1)) Inf else max(g$time)))
weights_of <- function(sites) prop.table(sapply(sites, \(own) min(3 * round(people(own) / 3), 3 * smaller_group(own))))
mixed <- function(sites, value, power = 1) {
  sapply(0:1, function(g) rbind(sapply(sites, \(own) value(own[own$t == g, ], own))) %*% weights_of(sites)^power)
}
# Organisations whose observation ends early do not contribute; a result says how many people the others have.
longest_observed <- function(rows, total) {
  sites <- Filter(\(own) has_five(own, FALSE), split(rows, rows$site)); sites <- sites[order(-sapply(sites, reach))]
  sites[seq_len(which.min(abs(cumsum(sapply(sites, people)) - total)))]
}
kaplan_meier <- function(rows, ...) summary(survfit(Surv(time, y) ~ 1, rows, cluster = patient, robust = TRUE), ...)
at <- function(times, part = "surv") function(rows, own) kaplan_meier(rows, times = times, extend = TRUE)[[part]]
say_kaplan_meier <- function(prefix, sites, horizon) {
  variances <- mixed(sites, function(rows, own) at(horizon, "std.err")(rows)^2, 2)
  say_comparison(prefix, 1 - mixed(sites, at(horizon)), diag(variances))
}
# The mean curve of an organisation's people with Breslow's baseline of a group, and each record's influence through it
breslow <- function(rows, own, beta, times) {
  risk <- c(exp(as.matrix(rows[others]) %*% beta[others])); ratios <- c(exp(as.matrix(own[others]) %*% beta[others]))
  events <- rows$time[rows$y == 1]; at_risk <- vapply(events, \(time) sum(risk[rows$time >= time]), 0)
  baseline <- sapply(times, \(time) sum((events <= time) / at_risk)); counts <- events <= times[1]
  residuals <- replace(0 * risk, rows$y == 1, counts / at_risk) - risk * outer(rows$time, events, ">=") %*% (counts / at_risk^2)
  list(curve = colMeans(exp(-outer(ratios, baseline))), influence = mean(ratios * exp(-ratios * baseline[1])) * residuals)
}
say_adjusted <- function(sites, horizon) {
  risks <- function(beta) 1 - mixed(sites, \(rows, own) breslow(rows, own, beta, horizon)$curve)
  gradients <- sapply(seq_along(beta), \(j) { step <- 1e-6 * (seq_along(beta) == j); (risks(beta + step) - risks(beta - step)) / 2e-6 })
  influence <- `rownames<-`(resid(fit, "dfbeta") %*% t(gradients), rownames(d))
  for (site in names(sites)) for (g in 0:1) {
    own <- sites[[site]]; rows <- own[own$t == g, ]
    more <- weights_of(sites)[[site]] * breslow(rows, own, beta, horizon)$influence
    influence[rownames(rows), g + 1] <- influence[rownames(rows), g + 1] + more
  }
  say_comparison("", risks(beta), crossprod(by_patient(influence, d)))
}

d$square <- if (kind == "cox") (x %*% beta - ave(x %*% beta, d$site))^2 else predict(fit)^2
if (kind == "cox") {
  curved <- coxph(update(formula(fit), . ~ . + square), d, init = c(beta, 0), iter.max = 0)
  say("link_p", pchisq(curved$score, 1, lower.tail = FALSE))
  changes <- cox.zph(fit, transform = "identity")$table
  say("time_p", changes[, "p"])
  say("changes_p", pchisq(changes[columns, "chisq"] + (beta / adjusted[4, ])^2, 2, lower.tail = FALSE))
  if (!is.null(asked$cox)) {
    sites <- longest_observed(d, asked$cox$people)
    if (length(others)) say_adjusted(sites, asked$cox$horizon) else say_kaplan_meier("", sites, asked$cox$horizon)
    curve <- if (length(others)) \(rows, own) breslow(rows, own, beta, asked$cox$times)$curve else at(asked$cox$times)
    say("curves", mixed(sites, curve))
  }
  groups <- reformulate(c("t", "strata(site)", if (several) "cluster(patient)"), str2lang(outcome))
  log_rank <- if (several) coxph(groups, all, ties = "breslow")$rscore else survdiff(groups, all)$chisq
  say("log_rank", c(log_rank, pchisq(log_rank, 1, lower.tail = FALSE), nrow(all), sum(all$y)))
  if (!is.null(asked$survival)) {
    sites <- longest_observed(all, asked$survival$people); times <- asked$survival$times; horizon <- asked$survival$horizon
    say_kaplan_meier("survival_", sites, horizon); say("survival_curves", mixed(sites, at(times)))
    each <- sort(unique(all$time))
    say("survival_medians", apply(mixed(sites, at(each)), 2, \(curve) c(each[curve <= 0.5], max(each))[1]), sd(all$time))
    pooled <- do.call(rbind, sites); counted <- \(chosen) sapply(0:1, \(g) sapply(times, \(time) people(pooled[pooled$t == g & chosen(time), ])))
    say("survival_at_risk", counted(\(time) pooled$time - pooled$y >= time))
    say("survival_events", diff(rbind(0, counted(\(time) pooled$y == 1 & pooled$time <= time))))
    area <- function(rows, own) {
      curve <- do.call(survfit, list(Surv(time, y) ~ 1, data = rows))
      variance <- sum(by_patient(resid(curve, times = horizon, type = "rmst"), rows)^2)
      c(summary(curve, rmean = horizon)$table[["rmean"]], variance)
    }
    say_comparison("mean_time_", mixed(sites, area)[1, ], diag(mixed(sites, area, 2)[2, ]))
  }
} else {
  dispersion <- sum(resid(fit, "pearson")^2) / df.residual(fit)
  left <- lm.wfit(model.matrix(fit), d$square, fit$weights)$residuals
  score <- sum(left * (d$y - fitted(fit)))^2 / sum(fit$weights * left^2)
  say("link_p", pchisq(score / if (kind == "logistic") 1 else dispersion, 1, lower.tail = FALSE))
  say("dispersion", dispersion); say("residual_error", sqrt(dispersion))
  say("r_squared", 1 - deviance(fit) / deviance(null))
  say("adjusted_r_squared", 1 - dispersion / deviance(null) * df.residual(null))
  if (kind == "linear") { test <- anova(null, fit, test = "F"); say("f", test$F[2]); say("f_p", test$`Pr(>F)`[2]) }
  standardised("", fit, contributing())
  calculator <- glm(y ~ 1, family, d, offset = c(x %*% beta)); say("intercept", coef(calculator))
  if (kind == "logistic") {
    d$score <- round(c(x %*% beta), 10)
    with_pairs <- d[ave(d$y, d$site, FUN = \(y) min(sum(y), sum(1 - y))) >= 5, ]
    auc <- concordance(y ~ score + strata(site), with_pairs, cluster = patient)
    say("auc", coef(auc) + c(0, -1, 1) * qnorm(0.975) * sqrt(c(vcov(auc))))
    say("predictions", quantile(fitted(calculator), c(0.1, 0.9)))
    ranges <- rep(seq_along(asked$ranges), asked$ranges)[rank(d$score, ties.method = "first")]
    say("calibration", sapply(split(data.frame(fitted(calculator), d$y), ranges), colMeans), 1)
  }
}

if ("w" %in% names(d)) {
  within <- fitted_with(c("t", "w", "t:w")); say("interaction_p", wald(within, "t:w")[5])
  for (level in 0:1) {
    prefix <- paste0("subgroup_", level, "_")
    say(paste0(prefix, "ratios"), wald(fitted_with(c("t", sprintf("I(t * (w - %d))", level), "w")), "t")[1:3])
    if (kind != "cox") standardised(prefix, within, contributing(TRUE) & d$w == level)
    else {
      sites <- Filter(\(own) has_five(own, TRUE), longest_observed(d, asked$within$people))
      say_kaplan_meier(prefix, lapply(sites, \(own) own[own$w == level, ]), asked$within$horizon)
    }
  }
}

# Table 1, in which a patient counts once in a group
one <- all
one$y <- ave(one$y, paste(one$patient, one$t), FUN = max); one <- one[!duplicated(one[c("patient", "t")]), ]
say("group_sizes", table(one$t))
for (name in asked$described) {
  values <- one[[name]]; groups <- lapply(split(values, one$t), na.omit); prefix <- paste0("table_", name)
  say(paste0(prefix, "_missing"), sum(is.na(values)))
  if (name == "y") {
    say(prefix, sapply(groups, \(group) c(sum(group), mean(group), fisher.test(one$t, values)$p.value)))
  } else {
    say(prefix, sapply(groups, \(group) c(length(group), mean(group), sd(group), t.test(values ~ one$t)$p.value)))
    say(paste0(prefix, "_quartiles"), sapply(groups, quantile, 1:3 / 4), sd(values, na.rm = TRUE))
    say(paste0(prefix, "_rank_p"), kruskal.test(values, one$t)$p.value)
  }
}
