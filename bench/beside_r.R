# R's side of `python -m bench.beside_r`: the analysis of the pooled records. Each line has a name and its numbers.
given <- commandArgs(TRUE)
d <- read.csv(given[1]); kind <- given[2]; horizon <- as.numeric(given[3])
times <- as.numeric(strsplit(given[4], ",")[[1]])
say <- function(name, ...) cat(name, sprintf("%.17g", c(...)), "\n")
others <- grep("^x", names(d), value = TRUE); columns <- c("t", others)
several <- anyDuplicated(d$patient) > 0
people <- function(rows) length(unique(rows$patient))
set_to <- function(rows, group) { rows$t <- group; rows }

# The mean of a value over organisations, each weighted by its people, but at most by three times its smaller group.
same_mix <- function(value) {
  sites <- split(d, d$site)
  weights <- sapply(sites, function(own) min(people(own), 3 * sapply(0:1, function(g) people(own[own$t == g, ]))))
  unlist(lapply(0:1, function(g) rbind(sapply(sites, value, g)) %*% weights / sum(weights)))
}

if (kind == "cox") {
  library(survival)
  d$outcome <- if ("start" %in% names(d)) Surv(d$start, d$time, d$y) else Surv(d$time, d$y)
  model <- function(columns) reformulate(c(columns, "strata(site)", if (several) "cluster(patient)"), "outcome")
  fit <- coxph(model(columns), d, control = coxph.control(eps = 1e-11))
  covariance <- vcov(fit)
  say("logrank", if (several) coxph(model("t"), d, ties = "breslow")$rscore else survdiff(model("t"), d)$chisq)
  curve <- function(own, g, times) summary(survfit(outcome ~ 1, own[own$t == g, ]), times = times, extend = TRUE)$surv
  if (times[1] > 0) say("curves", same_mix(function(own, g) curve(own, g, times)))
  adjusted <- function(own, g) {
    ratio <- exp(as.matrix(own[others]) %*% coef(fit)[others])
    events <- own$time[own$t == g & own$y == 1 & own$time <= horizon]
    mean(exp(-sum(vapply(events, function(at) 1 / sum(ratio[own$t == g & own$time >= at]), 0)) * ratio))
  }
  if (horizon > 0) say("risks", 1 - same_mix(if (length(others)) adjusted else function(own, g) curve(own, g, horizon)))
} else {
  family <- switch(kind, logistic = binomial(), poisson = poisson(), gaussian())
  fit <- glm(reformulate(c(columns, "factor(site)"), "y"), family, d, control = list(epsilon = 1e-14, maxit = 50))
  x <- model.matrix(fit); covariance <- vcov(fit)
  if (several || kind == "poisson") {
    covariance <- covariance %*% crossprod(rowsum(x * (d$y - fitted(fit)), d$patient)) %*% covariance
  }
  predicted <- lapply(0:1, function(g) predict(fit, set_to(d, g)))
  gradients <- sapply(0:1, function(g) { x[, "t"] <- g; colMeans(family$mu.eta(predicted[[g + 1]]) * x) })
  difference <- gradients[, 2] - gradients[, 1]
  say("risks", sapply(predicted, function(each) mean(family$linkinv(each))))
  say("error", sqrt(difference %*% covariance %*% difference))
  if (kind == "logistic") {
    strata <- survival::strata; d$score <- round(predict(fit), 10)
    say("auc", survival::concordance(y ~ score + strata(site), d)$concordance)
  }
}
names <- names(coef(fit))
say("coefficients", coef(fit)[columns])
say("errors", sqrt(diag(covariance))[match(columns, names)])
if (length(others)) {
  say("table", tapply(d$x0, d$t, mean), tapply(d$x0, d$t, sd), rep(t.test(x0 ~ t, d)$p.value, 2))
  say("quartiles", unlist(tapply(d$x0, d$t, quantile, 1:3 / 4)))
}
